package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	podsPerPage = 10_000
	// The least grant of a store on the smallest member holds the response to the first. That to the second may be refused.
	txnKeys, largeTxnKeys = secretKeys / 8, secretKeys
	// A backup consists of pages whose size is a multiple of this number, and a checksum.
	backupAlignment = 512
)

// Clients that each list the first keys of a topic.
type listers struct {
	topic          *topic
	link           link
	clients, lists int
	keys           int
	overJSON       bool
}

func (r *round) drawReaders() {
	s := draw(r, r.stores...)
	r.list(listers{topic: s.pods, link: r.link(s), clients: draw(r, 4, 12), lists: 3, keys: podsPerPage})
	s = draw(r, r.stores...)
	r.list(listers{topic: s.secrets, link: r.link(s), clients: draw(r, 4, 8), lists: 1, keys: secretKeys})
	s = draw(r, r.stores[1:]...)
	r.list(listers{topic: s.secrets, link: r.link(s), clients: draw(r, 4, 8), lists: 1, keys: secretKeys / 4, overJSON: true})
	s = draw(r, r.stores...)
	r.list(listers{topic: s.secrets, link: r.drawSlowLink(s), clients: draw(r, 2, 8), lists: 1, keys: secretKeys / 2, overJSON: r.drawJSON(s)})
	r.readInTxns(draw(r, r.stores...), draw(r, 3, 6))
	r.backUp(draw(r, r.stores...))
}

func (r *round) drawJSON(s *store) bool {
	return draw(r, false, false, true) && s.servesJSON()
}

func (r *round) list(l listers) {
	name, group := l.link.name("list", l.overJSON), &r.fastCalls
	if l.link.isSlow() {
		group = &r.slowReaders.group
	}
	r.describe("%d × %s of %d keys in %s", l.clients, name, l.keys, l.link.store.name)
	for range l.clients {
		group.Go(func() {
			r.pace(l.lists, func(int) {
				if l.overJSON {
					call(name, l.link.callLimit(), l.listJSON)
				} else {
					call(name, l.link.callLimit(), l.listGRPC)
				}
			})
		})
	}
}

func (l listers) listGRPC(ctx context.Context) error {
	client := l.link.connect()
	defer client.Close()
	from, end := l.topic.numbered()
	response, err := client.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(int64(l.keys)))
	if err != nil {
		return err
	}
	return expectKeys(len(response.Kvs), l.keys)
}

func (l listers) listJSON(ctx context.Context) error {
	client := l.link.gateway()
	defer client.CloseIdleConnections()
	from, end := l.topic.numbered()
	var response struct{ Kvs []jsonRecord }
	request := object{"key": []byte(from), "range_end": []byte(end), "limit": l.keys}
	if err := client.post(ctx, "kv/range", request, &response); err != nil {
		return err
	}
	return expectKeys(len(response.Kvs), l.keys)
}

func expectKeys(found, expected int) error {
	if found != expected {
		return wrongResponse(fmt.Sprintf("the response has %d keys, not %d", found, expected))
	}
	return nil
}

// A txn's response is built in memory.
func (r *round) readInTxns(s *store, clients int) {
	r.describe("%d × txns that read secrets in %s", clients, s.name)
	from, end := s.secrets.numbered()
	for range clients {
		r.fastCalls.Go(func() {
			client := r.link(s).connect()
			defer client.Close()
			r.pace(4, func(step int) {
				keys := []int{txnKeys, largeTxnKeys}[step%2]
				call("txn that reads", callLimit, func(ctx context.Context) error {
					response, err := client.Txn(ctx).Then(clientv3.OpGet(from, clientv3.WithRange(end), clientv3.WithLimit(int64(keys)))).Commit()
					if err == nil {
						return expectKeys(len(response.Responses[0].GetResponseRange().Kvs), keys)
					}
					if keys == largeTxnKeys && strings.Contains(err.Error(), "the response is too large") {
						return nil
					}
					return err
				})
			})
		})
	}
}

// The backup of the default store contains all stores.
func (r *round) backUp(s *store) {
	delay := r.drawDelay()
	r.describe("backup of %s at %v", s.name, delay)
	r.callAt(delay, "backup", s, func(ctx context.Context, client *clientv3.Client) error {
		backup, err := client.SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		defer backup.Snapshot.Close()
		length, err := io.Copy(io.Discard, backup.Snapshot)
		if err == nil && length%backupAlignment != sha256.Size {
			return wrongResponse("the backup does not end with a checksum")
		}
		return err
	})
}
