package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The large writers of a round write about this much. It bounds the size of the stores, which keep two rounds.
const blobBytesPerRound = 150_000_000

// A kind of write. It returns the revision that it has created, or 0 if it has changed nothing.
type write struct {
	name string
	send func(ctx context.Context, client *clientv3.Client, key, value string) (int64, error)
}

var writes = []write{{"put", put()}, {"put with prev_kv", put(clientv3.WithPrevKV())}, {"compare-and-swap", compareAndSwap}}

func (r *round) drawWriters() {
	writers, blobBytes := draw(r, 60, 100, 150), draw(r, 500_000, 900_000, 1_000_000)
	r.write(r.blobs, writers, max(1, blobBytesPerRound/(writers*blobBytes)), writers, blobBytes)
	r.write(r.secrets, draw(r, 10, 30), 4, secretKeys, secretBytes)
	r.write(r.events, draw(r, 3, 6), 15, eventKeys, eventBytes)
	r.writeJSON(draw(r, r.stores[1:]...).blobs, draw(r, 5, 20), draw(r, 200_000, 1_000_000))
	r.deleteAll(draw(r, r.blobs, r.events))
	for _, s := range r.stores {
		r.compact(s)
	}
}

// In each burst, all writers send one write at the same time.
func (r *round) write(t *topic, writers, bursts, keys, valueBytes int) {
	kind := draw(r, writes...)
	r.describe("%d bursts of %d × %s of %d bytes to %s%s", bursts, writers, kind.name, valueBytes, t.store.name, t.prefix)
	r.fastCalls.Go(func() {
		client := r.link(t.store).connect()
		defer client.Close()
		r.pace(bursts, func(burst int) {
			together(writers, func(writer int) {
				number := burst*writers + writer
				call(kind.name, callLimit, func(ctx context.Context) error {
					revision, err := kind.send(ctx, client, t.key(number%keys), value(number, valueBytes))
					if revision > 0 {
						t.record(revision, 1)
					}
					return err
				})
			})
		})
	})
}

func put(options ...clientv3.OpOption) func(context.Context, *clientv3.Client, string, string) (int64, error) {
	return func(ctx context.Context, client *clientv3.Client, key, value string) (int64, error) {
		response, err := client.Put(ctx, key, value, options...)
		if err != nil {
			return 0, err
		}
		return response.Header.Revision, nil
	}
}

// An update as kube-apiserver sends it.
func compareAndSwap(ctx context.Context, client *clientv3.Client, key, value string) (int64, error) {
	old, err := client.Get(ctx, key)
	if err != nil {
		return 0, err
	}
	var revision int64
	if len(old.Kvs) > 0 {
		revision = old.Kvs[0].ModRevision
	}
	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
	response, err := client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
	if err != nil || !response.Succeeded {
		return 0, err
	}
	return response.Header.Revision, nil
}

func (r *round) writeJSON(t *topic, writers, valueBytes int) {
	delay, prevKV := r.drawDelay(), draw(r, false, true)
	r.describe("%d × JSON put of %d bytes to %s%s at %v", writers, valueBytes, t.store.name, t.prefix, delay)
	for writer := range writers {
		r.fastCalls.Go(func() {
			r.waitUntil(delay)
			client := r.link(t.store).gateway()
			defer client.CloseIdleConnections()
			call("JSON put", callLimit, func(ctx context.Context) error {
				request := object{"key": []byte(t.key(writer)), "value": []byte(value(writer, valueBytes)), "prev_kv": prevKV}
				var response struct{ Header jsonHeader }
				if err := client.post(ctx, "kv/put", request, &response); err != nil {
					return err
				}
				t.record(response.Header.Revision, 1)
				return nil
			})
		})
	}
}

func (r *round) deleteAll(t *topic) {
	delay := draw(r, roundTime/2, roundTime)
	r.describe("delete of %s%s at %v", t.store.name, t.prefix, delay)
	r.callAt(delay, "delete with prev_kv", t.store, func(ctx context.Context, client *clientv3.Client) error {
		from, end := t.numbered()
		response, err := client.Delete(ctx, from, clientv3.WithRange(end), clientv3.WithPrevKV())
		if err != nil || response.Deleted == 0 {
			return err
		}
		t.record(response.Header.Revision, int(response.Deleted))
		return expectKeys(len(response.PrevKvs), int(response.Deleted))
	})
}

// Removes only revisions that no watcher of this round needs.
func (r *round) compact(s *store) {
	delay := r.drawDelay()
	if s.previousRound == s.compacted {
		return
	}
	s.compacted = s.previousRound
	r.callAt(delay, "compact", s, func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.Compact(ctx, s.previousRound)
		return err
	})
}
