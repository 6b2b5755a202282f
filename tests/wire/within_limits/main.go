// Seeded, lawful work through etcd's Go client. It prints how each step has ended, which must not depend on the server.
//
// After the line "restart", it waits for a line on its input. The module tests/peers/etcd pins its libraries.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	endpoint = flag.String("endpoint", "", "the member")
	caFile   = flag.String("cacert", "", "the certificate of the CA")
	certFile = flag.String("cert", "", "the certificate of the client")
	keyFile  = flag.String("key", "", "its key")
	seed     = flag.Int64("seed", 1, "selects the work")
)

const stepLimit = 3 * time.Minute

type work struct {
	random *rand.Rand
	client *clientv3.Client
	// What is stored below dataPrefix.
	keys, valueBytes int
}

func main() {
	flag.Parse()
	w := &work{random: rand.New(rand.NewSource(*seed)), client: link{}.connect()}
	w.valueBytes = draw(w, 100, 10_000, 100_000, 1_000_000)
	w.keys = min(draw(w, 5, 25, 60)*1_000_000/w.valueBytes, 30_000)
	steps := []func(context.Context){w.list, w.list, w.burst, w.upload, w.restart}
	w.random.Shuffle(len(steps), func(a, b int) { steps[a], steps[b] = steps[b], steps[a] })
	run(w.fill)
	for _, step := range steps {
		run(step)
	}
	run(w.deleteAll)
	run(w.herd)
	run(w.pop)
	run(w.revoke)
}

func run(step func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), stepLimit)
	defer cancel()
	step(ctx)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func draw[T any](w *work, choices ...T) T {
	return choices[w.random.Intn(len(choices))]
}

func (w *work) value(length int) string {
	value := make([]byte, length)
	w.random.Read(value)
	return string(value)
}

// Runs the calls at once, and prints how many have had each result.
func report(what string, calls int, call func(int) (string, error)) {
	var group sync.WaitGroup
	var lock sync.Mutex
	counts := map[string]int{}
	for number := range calls {
		group.Go(func() {
			result, err := call(number)
			if err != nil {
				result = "failed: " + err.Error()
			}
			lock.Lock()
			defer lock.Unlock()
			counts[result]++
		})
	}
	group.Wait()
	fmt.Println(what, counts)
}
