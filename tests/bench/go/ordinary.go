package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	ordinaryKeys  = 1000
	ordinaryBytes = 1000
)

func timedPut(client *clientv3.Client, number int) time.Duration {
	value := make([]byte, ordinaryBytes)
	must(rand.Read(value))
	sent := time.Now()
	must(client.Put(context.Background(), fmt.Sprint(*prefix, number%ordinaryKeys), string(value)))
	return time.Since(sent)
}

func printLatency(times []time.Duration) {
	p99 := p99Milliseconds(times)
	slices.Sort(times)
	fmt.Println("requests", len(times), "p50", times[len(times)/2].Seconds()*1000, "p99", p99)
}

// Sends `count` puts a second to the members in turn, however long each one takes. Each member has a watcher with its own
// connection. The load ends when the watchers have all events.
func putAtRate() {
	ctx, writers := context.Background(), connect()
	endKey := *prefix + "~end"
	var watchers, puts sync.WaitGroup
	var revision int64
	for _, writer := range writers {
		revision = must(writer.Get(ctx, endKey)).Header.Revision
	}
	for _, client := range connect() {
		responses := client.Watch(ctx, *prefix, clientv3.WithPrefix(), clientv3.WithRev(revision+1))
		watchers.Go(func() { checkEvents(responses, revision+1, endKey, false) })
	}
	began := waitForStart()
	times := make([]time.Duration, int(duration.Seconds()*float64(*count)))
	for number := range times {
		time.Sleep(time.Until(began.Add(time.Duration(number) * time.Second / time.Duration(*count))))
		puts.Go(func() { times[number] = timedPut(writers[number%len(writers)], number) })
	}
	time.Sleep(time.Until(began.Add(*duration)))
	puts.Wait()
	must(writers[0].Put(ctx, endKey, ""))
	watchers.Wait()
	if len(times) > 0 {
		printLatency(times)
	}
}

// Sends each put when the previous one has returned, to the members in turn.
func putWithoutPause() {
	clients := connect()
	var times []time.Duration
	for began := waitForStart(); time.Since(began) < *duration; {
		times = append(times, timedPut(clients[len(times)%len(clients)], len(times)))
	}
	printLatency(times)
}
