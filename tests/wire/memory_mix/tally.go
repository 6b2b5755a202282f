package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A call that takes longer has stalled. No shorter time is checked, because the machine may be busy.
const callLimit = 3 * time.Minute

// Ports and revisions would give each failure its own text.
var longNumbers = regexp.MustCompile(`\d{4,}`)

// Counts the calls and their failures.
type tally struct {
	// Grows by one when a fault begins and when it ends, so it is odd during a fault.
	faultEdges atomic.Int64

	lock     sync.Mutex
	byName   map[string]int
	failures map[string]int
	excused  int
}

var calls = tally{byName: map[string]int{}, failures: map[string]int{}}

// Makes a call, and counts it.
func call(name string, limit time.Duration, send func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	overlapsFault := calls.observeFaults()
	err := send(ctx)
	calls.count(name, err, overlapsFault())
}

// The result tells whether there has been a fault at any time since now.
func (t *tally) observeFaults() func() bool {
	edges := t.faultEdges.Load()
	return func() bool { return edges%2 == 1 || t.faultEdges.Load() != edges }
}

// Excuses the failures of all calls that overlap the fault.
func (t *tally) excuse(fault func()) {
	t.faultEdges.Add(1)
	defer t.faultEdges.Add(1)
	fault()
}

// A response with wrong content. No fault excuses it.
type wrongResponse string

func (w wrongResponse) Error() string { return string(w) }

func isWrong(err error) bool {
	return errors.As(err, new(wrongResponse))
}

func (t *tally) count(name string, err error, overlapsFault bool) {
	t.lock.Lock()
	defer t.lock.Unlock()
	t.byName[name]++
	switch {
	case err == nil:
	case overlapsFault && !isWrong(err):
		t.excused++
	default:
		text := fmt.Sprintf("%s: %.200s", name, longNumbers.ReplaceAllString(err.Error(), "N"))
		// The round may need minutes to end, so a new failure is shown at once.
		if t.failures[text]++; t.failures[text] == 1 {
			log.Println("failed:", text)
		}
	}
}

func (t *tally) hasFailures() bool {
	t.lock.Lock()
	defer t.lock.Unlock()
	return len(t.failures) > 0
}

// Prints the counts, and ends the program. The lock stays taken, so that only one caller prints.
func (t *tally) exit() {
	t.lock.Lock()
	fmt.Printf("counts calls %s; %d excused; failures %s\n", describeCounts(t.byName), t.excused, describeCounts(t.failures))
	os.Exit(min(len(t.failures), 1))
}

func describeCounts(counts map[string]int) string {
	var parts []string
	for _, text := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d × %s", counts[text], strings.Join(strings.Fields(text), " ")))
	}
	return "[" + strings.Join(parts, ", ") + "]"
}
