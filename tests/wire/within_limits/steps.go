package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strconv"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

const dataPrefix = "/registry/secrets/default/"

func digest(sum uint32, kvs ...*mvccpb.KeyValue) uint32 {
	for _, kv := range kvs {
		sum = crc32.Update(sum, crc32.IEEETable, fmt.Appendln(nil, string(kv.GetKey()), kv.GetModRevision(), kv.GetVersion()))
		sum = crc32.Update(sum, crc32.IEEETable, kv.GetValue())
	}
	return sum
}

func (w *work) fill(ctx context.Context) {
	var puts []clientv3.Op
	for written, number := range w.random.Perm(w.keys) {
		puts = append(puts, clientv3.OpPut(dataPrefix+strconv.Itoa(number), w.value(w.valueBytes)))
		if len(puts) == min(128, 1_000_000/w.valueBytes) || written == w.keys-1 {
			must(w.client.Txn(ctx).Then(puts...).Commit())
			puts = nil
		}
	}
	fmt.Println(w.keys, "values of", w.valueBytes, "bytes")
}

// The first reader has a good link.
func (w *work) list(ctx context.Context) {
	link := w.link(w.keys * w.valueBytes)
	clients := append([]*clientv3.Client{w.client}, link.clients(ctx, draw(w, 1, 3, 6))...)
	limit := draw[int64](w, 0, 0, 10_000, 500, 1)
	kind := draw(w, "plain", "plain", "plain", "descending", "filtered", "keys", "least value")
	options := map[string][]clientv3.OpOption{
		"descending":  {clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend)},
		"filtered":    {clientv3.WithMinModRev(4)},
		"keys":        {clientv3.WithKeysOnly()},
		"least value": {clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend), clientv3.WithLimit(1)},
	}[kind]
	options = append([]clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(limit)}, options...)
	report(fmt.Sprintf("list, %s, limit %d, %+v", kind, limit, link), len(clients), func(number int) (string, error) {
		response, err := clients[number].Get(ctx, dataPrefix, options...)
		if err != nil {
			return "", err
		}
		return fmt.Sprint(len(response.Kvs), response.Count, response.More, digest(0, response.Kvs...)), nil
	})
}

func (w *work) upload(ctx context.Context) {
	clients := link{}.clients(ctx, draw(w, 1, 10))
	value := w.value(draw(w, 30_000, 250_000, 1_000_000))
	report(fmt.Sprint("concurrent puts of ", len(value)), min(draw(w, 20, 400), 80_000_000/len(value)), func(number int) (string, error) {
		_, err := clients[number%len(clients)].Put(ctx, "upload", value)
		return "ok", err
	})
}

type watches struct {
	prefix               string
	streams, connections int
	events               int
	link                 link
	previous             bool
}

// Reports the events that write causes.
func (s watches) around(ctx context.Context, write func()) {
	options := []clientv3.OpOption{clientv3.WithPrefix()}
	if s.previous {
		options = append(options, clientv3.WithPrevKV())
	}
	clients := s.link.clients(ctx, min(s.connections, s.streams))
	channels := make([]clientv3.WatchChan, s.streams)
	for number := range channels {
		// Watches with different metadata get different streams.
		own := metadata.AppendToOutgoingContext(ctx, "stream", strconv.Itoa(number))
		channels[number] = clients[number%len(clients)].Watch(own, s.prefix, options...)
	}
	write()
	report(fmt.Sprintf("watches %+v", s), s.streams, func(number int) (string, error) {
		var sum uint32
		missing := s.events
		for response := range channels[number] {
			for _, event := range response.Events {
				sum = digest(sum, event.Kv, event.PrevKv)
			}
			if missing -= len(response.Events); missing <= 0 || response.Err() != nil {
				return fmt.Sprint(sum), response.Err()
			}
		}
		return "", errors.Join(errors.New("the watch has ended"), ctx.Err())
	})
}

func (w *work) burst(ctx context.Context) {
	length := draw(w, 50_000, 1_000_000, 1_000_000)
	s := watches{prefix: "burst", streams: draw(w, 10, 100, 150), connections: draw(w, 1, 10, 150), events: 3}
	s.link = w.link(s.events * length * max(s.streams/s.connections, 1))
	s.around(ctx, func() {
		for range s.events {
			must(w.client.Put(ctx, s.prefix, w.value(length)))
		}
	})
}

func (w *work) restart(ctx context.Context) {
	s := watches{prefix: "restart", streams: draw(w, 30, 900), connections: draw(w, 1, 30), events: 1}
	s.around(ctx, func() {
		fmt.Println("restart")
		must(os.Stdin.Read(make([]byte, 1)))
		must(w.client.Put(ctx, s.prefix, "after"))
	})
}

func (w *work) deleteAll(ctx context.Context) {
	s := watches{prefix: dataPrefix, streams: draw(w, 1, 4), connections: 4, events: w.keys, previous: draw(w, true, true, false)}
	s.link = w.link(w.keys * w.valueBytes)
	options := append(draw(w, nil, []clientv3.OpOption{clientv3.WithPrevKV()}), clientv3.WithPrefix())
	s.around(ctx, func() {
		report("delete", 1, func(int) (string, error) {
			response, err := w.client.Delete(ctx, dataPrefix, options...)
			if err != nil {
				return "", err
			}
			return fmt.Sprint(response.Deleted, digest(0, response.PrevKvs...)), nil
		})
	})
}

// An API server has up to 400 reads under way. Twice as many would exceed the rate of the store.
func (w *work) herd(ctx context.Context) {
	value := w.value(draw(w, 120_000, 900_000))
	must(w.client.Put(ctx, "herd", value))
	clients := link{}.clients(ctx, draw(w, 1, 3))
	report(fmt.Sprint("concurrent gets of ", len(value)), min(draw(w, 30, 140)*1_000_000/len(value), 400), func(number int) (string, error) {
		response, err := clients[number%len(clients)].Get(ctx, "herd")
		if err != nil {
			return "", err
		}
		return fmt.Sprint(digest(0, response.Kvs...)), nil
	})
}

// Each consumer reads and deletes its queue in one txn.
func (w *work) pop(ctx context.Context) {
	items := draw(w, 1, 5)
	length := draw(w, 10_000, 600_000)
	link := w.link(items * length)
	clients := append([]*clientv3.Client{w.client}, link.clients(ctx, draw(w, 1, 7))...)
	queue := func(number int) string { return fmt.Sprint("queue/", number%len(clients), "/") }
	for number := range items * len(clients) {
		must(w.client.Put(ctx, queue(number)+strconv.Itoa(number), w.value(length)))
	}
	report(fmt.Sprintf("pops of %d x %d, %+v", items, length, link), len(clients), func(number int) (string, error) {
		all := clientv3.WithPrefix()
		response, err := clients[number].Txn(ctx).Then(clientv3.OpGet(queue(number), all), clientv3.OpDelete(queue(number), all)).Commit()
		if err != nil {
			return "", err
		}
		return fmt.Sprint(digest(0, response.Responses[0].GetResponseRange().Kvs...)), nil
	})
}

// As with the events of Kubernetes, many keys share a lease.
func (w *work) revoke(ctx context.Context) {
	const valueBytes = 400
	s := watches{prefix: "events/", streams: draw(w, 1, 3), connections: 3, events: draw(w, 1000, 10_000), previous: true}
	s.link = w.link(s.events * valueBytes)
	lease := must(w.client.Grant(ctx, 3600)).ID
	for numbers := range slices.Chunk(w.random.Perm(s.events), 128) {
		var puts []clientv3.Op
		for _, number := range numbers {
			puts = append(puts, clientv3.OpPut(s.prefix+strconv.Itoa(number), w.value(valueBytes), clientv3.WithLease(lease)))
		}
		must(w.client.Txn(ctx).Then(puts...).Commit())
	}
	fmt.Println("keys of the lease", len(must(w.client.TimeToLive(ctx, lease, clientv3.WithAttachedKeys())).Keys))
	s.around(ctx, func() { must(w.client.Revoke(ctx, lease)) })
}
