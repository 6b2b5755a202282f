// The Go clients of `cargo xtask bench`. The module tests/peers/etcd pins their libraries.
//
// A client prepares itself, prints "ready", and waits for a line on its input. At the end it prints one line with names
// and values.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	endpoints = flag.String("endpoints", "", "the members, separated by commas, or the API server")
	prefix    = flag.String("prefix", "", "the beginning of the keys")
	token     = flag.String("token", "", "the token for the API server")
	count     = flag.Int("count", 0, "the number of writers, of listed objects, of users, of nodes, or of puts a second")
	victim    = flag.Int("victim", 0, "the process of the first endpoint")
	signal    = flag.Int("signal", 0, "the signal for the victim")
	duration  = flag.Duration("duration", 0, "the time of the load")
)

func main() {
	flag.Parse()
	switch flag.Arg(0) {
	case "failover":
		loseMember()
	case "leases", "leases-first":
		renewLeases(flag.Arg(0) == "leases-first")
	case "lists":
		measureLists()
	case "locks":
		holdLocks()
	case "nodes":
		runNodes()
	case "rate":
		putAtRate()
	case "without-pause":
		putWithoutPause()
	default:
		log.Fatalf("unknown load %q; use failover, leases, leases-first, lists, locks, nodes, rate or without-pause", flag.Arg(0))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// One client for each member.
func connect() []*clientv3.Client {
	var clients []*clientv3.Client
	for endpoint := range strings.SplitSeq(*endpoints, ",") {
		clients = append(clients, must(clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})))
	}
	return clients
}

func waitForStart() time.Time {
	fmt.Println("ready")
	must(bufio.NewReader(os.Stdin).ReadString('\n'))
	return time.Now()
}

func p99Milliseconds(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)*99/100].Seconds() * 1000
}
