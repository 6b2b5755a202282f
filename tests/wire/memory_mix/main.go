// A seeded mix of lawful loads through etcd's Go client and the JSON gateway. It fails if a call fails outside a fault.
//
// It runs in the folder with the certificates, and prints these lines for the suite memory-mix:
//
//	round ...    the loads that begin now, or the times that they have taken
//	stop N       kill member N, and then answer with an empty line
//	start        start all members, and answer with an empty line when they are ready
//	counts ...   the calls and their failures; this is the last line
//
// It ends early after a round with a failure, or if its input is closed. The module tests/peers/etcd pins its libraries.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"strings"
	"time"
)

var (
	endpointList = flag.String("endpoints", "", "the URLs of the three members")
	storeList    = flag.String("stores", "", "the stores besides the default store")
	seed         = flag.Int64("seed", 1, "selects the loads")
	seconds      = flag.Int("seconds", 40, "no round begins after this time, unless a kind of fault has not occurred yet")
	keys         = flag.Int("keys", 250_000, "the most keys in all stores together")

	endpoints []string
	answers   = make(chan struct{})
)

func main() {
	flag.Parse()
	endpoints = strings.Split(*endpointList, ",")
	go readAnswers()
	random := rand.New(rand.NewSource(*seed))
	stores := fillStores(append([]string{defaultStore}, strings.Split(*storeList, ",")...))
	faults := []func(*round){func(*round) {}, (*round).stopFollower, (*round).loseQuorum}
	end := time.Now().Add(time.Duration(*seconds) * time.Second)
	for number := 0; number < len(faults) || time.Now().Before(end); number++ {
		if number%len(faults) == 0 {
			random.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
		}
		newRound(number, random, stores).run(faults[number%len(faults)])
		if number%len(faults) == len(faults)-1 {
			newRound(number, random, stores).runStalls()
		}
		if calls.hasFailures() {
			break
		}
	}
	calls.exit()
}

func readAnswers() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		answers <- struct{}{}
	}
	calls.exit()
}

// Prints a line for the suite, and waits until the suite has obeyed it.
func ask(words ...any) {
	fmt.Println(words...)
	<-answers
}

// For the steps without which the mix cannot go on.
func must[T any](value T, err error) T {
	if err != nil {
		calls.count("a step that the mix depends on", err, false)
		calls.exit()
	}
	return value
}
