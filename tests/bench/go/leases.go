package main

import (
	"context"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"log"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Renews the existing keys in turn, with the txn of an API server. The time ends when each watcher has all events.
func renewLeases(once bool) {
	ctx, clients := context.Background(), connect()
	listed := must(clients[0].Get(ctx, *prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly()))
	// A list of all values would fill the cache of one member.
	sample := must(clients[0].Get(ctx, string(listed.Kvs[0].Key))).Kvs[0].Value
	for _, lease := range listed.Kvs {
		lease.Value = slices.Clone(sample)
		own := sha512.Sum384(lease.Key)
		hex.Encode(lease.Value, own[:])
	}
	var watchers, writers sync.WaitGroup
	endKey := *prefix + "~end"
	for _, client := range clients {
		first := listed.Header.Revision + 1
		responses := client.Watch(ctx, *prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(first))
		watchers.Go(func() { checkEvents(responses, first, endKey, true) })
	}
	began := waitForStart()
	times := make([][]time.Duration, min(*count, len(listed.Kvs)))
	for writer := range times {
		own := listed.Kvs[writer*len(listed.Kvs)/len(times) : (writer+1)*len(listed.Kvs)/len(times)]
		writers.Go(func() {
			for turn := 0; time.Since(began) < *duration && !(once && turn == len(own)); turn++ {
				sent := time.Now()
				renew(clients[writer%len(clients)], own[turn%len(own)])
				times[writer] = append(times[writer], time.Since(sent))
			}
		})
	}
	writers.Wait()
	must(clients[0].Put(ctx, endKey, ""))
	watchers.Wait()
	seconds, all := time.Since(began).Seconds(), slices.Concat(times...)
	fmt.Println("requests", len(all), "rate", float64(len(all))/seconds, "p99", p99Milliseconds(all))
}

func renew(client *clientv3.Client, lease *mvccpb.KeyValue) {
	key := string(lease.Key)
	response := must(client.Txn(context.Background()).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", lease.ModRevision)).
		Then(clientv3.OpPut(key, string(lease.Value))).
		Else(clientv3.OpGet(key)).
		Commit())
	if !response.Succeeded {
		log.Fatalf("%s does not have the revision %d", key, lease.ModRevision)
	}
	lease.ModRevision = response.Header.Revision
}

func checkEvents(responses clientv3.WatchChan, next int64, endKey string, hasPrevious bool) {
	for response := range responses {
		check(response.Err())
		for _, event := range response.Events {
			if event.Kv.ModRevision != next {
				log.Fatalf("a watcher got revision %d instead of %d", event.Kv.ModRevision, next)
			}
			if string(event.Kv.Key) == endKey {
				return
			}
			if hasPrevious && event.PrevKv.GetVersion() != event.Kv.Version-1 {
				log.Fatalf("the event of revision %d lacks its previous record", next)
			}
			next++
		}
	}
	log.Fatal("a watch has ended")
}
