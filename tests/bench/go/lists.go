package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const pageObjects = 10_000

// Prints the objects per second of three lists in a row, and the seconds of a backup.
func measureLists() {
	client := connect()[0]
	rate := func(list func(*clientv3.Client) int) float64 {
		began := time.Now()
		if objects := list(client); objects != *count {
			log.Fatalf("the list has %d objects instead of %d", objects, *count)
		}
		return float64(*count) / time.Since(began).Seconds()
	}
	waitForStart()
	fmt.Println("first", rate(listAsStream), "repeated", rate(listAsStream), "pages", rate(listInPages))
	began := time.Now()
	must(io.Copy(io.Discard, must(client.SnapshotWithVersion(context.Background())).Snapshot))
	fmt.Println("backup", time.Since(began).Seconds())
}

func listAsStream(client *clientv3.Client) int {
	objects := 0
	for chunk := range must(client.GetStream(context.Background(), *prefix, clientv3.WithPrefix())) {
		check(chunk.Err())
		objects += len(chunk.Kvs)
	}
	return objects
}

func listInPages(client *clientv3.Client) int {
	objects, from, revision := 0, *prefix, int64(0)
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(*prefix))
	for {
		page := must(client.Get(context.Background(), from, end, clientv3.WithLimit(pageObjects), clientv3.WithRev(revision)))
		objects += len(page.Kvs)
		if !page.More {
			return objects
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
