package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"maps"
	"sync"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The common name of the client that reaches the default store.
	defaultStore = "root"

	secretKeys  = 400
	secretBytes = 100_000
	eventKeys   = 30
	eventBytes  = 1_500
	// The secrets, events and blobs of a store have fewer keys than this. Pods get the rest.
	otherKeys = 1_500
	podBytes  = 100
	// With its number, the key of a pod has the 100 bytes of the table for sizing.
	podPrefix = "/registry/pods/a-namespace-with-a-long-name/a-deployment-with-a-long-name-7d9f8c6b5-and-a-pod"
)

// Values are parts of these bytes, which cannot be compressed.
var noise = func() string {
	bytes := make([]byte, 2<<20)
	rand.Read(bytes)
	return string(bytes)
}()

func value(number, length int) string {
	return noise[number*7919%(len(noise)-length):][:length]
}

type store struct {
	name string
	tls  *tls.Config
	// Many small keys that never change, and three sizes of values that do.
	pods, events, secrets, blobs *topic
	podKeys                      int
	// The revisions at which the previous round and this round began. Watchers need no older revision.
	previousRound, thisRound int64
	compacted                int64
}

// The keys with one prefix.
type topic struct {
	store  *store
	prefix string

	lock sync.Mutex
	// For each revision that a writer was told, its number of events.
	written map[int64]int
}

func (t *topic) key(number int) string {
	return fmt.Sprintf("%s%07d", t.prefix, number)
}

// The range of the numbered keys. It does not contain the keys that end the rounds.
func (t *topic) numbered() (from, end string) {
	return t.prefix + "0", t.prefix + ":"
}

func (t *topic) endKey(round int) string {
	return fmt.Sprintf("%send-%d", t.prefix, round)
}

func (t *topic) record(revision int64, events int) {
	t.lock.Lock()
	defer t.lock.Unlock()
	t.written[revision] = events
}

func (t *topic) writes() map[int64]int {
	t.lock.Lock()
	defer t.lock.Unlock()
	return maps.Clone(t.written)
}

func (s *store) topic(prefix string) *topic {
	return &topic{store: s, prefix: prefix, written: map[int64]int{}}
}

// With authentication, which only the default store has, a certificate does not name the user of a JSON request.
func (s *store) servesJSON() bool {
	return s.name != defaultStore
}

func fillStores(names []string) []*store {
	var stores []*store
	var group sync.WaitGroup
	for _, name := range names {
		files := transport.TLSInfo{TrustedCAFile: "ca.crt", CertFile: "client-" + name + ".crt", KeyFile: "client-" + name + ".key"}
		s := &store{name: name, tls: must(files.ClientConfig()), podKeys: *keys/len(names) - otherKeys}
		s.pods, s.events, s.secrets, s.blobs = s.topic(podPrefix), s.topic("/events/"), s.topic("/secrets/"), s.topic("/blobs/")
		stores = append(stores, s)
		group.Go(func() {
			client := link{store: s, endpoint: endpoints[0]}.connect()
			defer client.Close()
			s.thisRound = s.pods.fill(client, s.podKeys, podBytes)
			s.secrets.fill(client, secretKeys, secretBytes)
		})
	}
	group.Wait()
	return stores
}

// Returns the last revision.
func (t *topic) fill(client *clientv3.Client, count, valueBytes int) (revision int64) {
	perTxn := min(128, 1_000_000/valueBytes)
	for first := 0; first < count; first += perTxn {
		var puts []clientv3.Op
		for number := first; number < min(first+perTxn, count); number++ {
			puts = append(puts, clientv3.OpPut(t.key(number), value(number, valueBytes)))
		}
		ctx, cancel := context.WithTimeout(context.Background(), callLimit)
		revision = must(client.Txn(ctx).Then(puts...).Commit()).Header.Revision
		cancel()
		t.record(revision, len(puts))
	}
	return revision
}

// Makes one call that must succeed, on a new connection.
func once[T any](l link, send func(context.Context, *clientv3.Client) (T, error)) T {
	client := l.connect()
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	return must(send(ctx, client))
}
