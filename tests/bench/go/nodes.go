package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	leasesPath = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
	// The interval and the first pause after an error are those of a kubelet.
	renewalInterval = 10 * time.Second
	retryPause      = 200 * time.Millisecond
	creators        = 20
	patience        = 2 * time.Minute
)

// The API server is on loopback, and has signed its own certificate.
var apiServer = &http.Client{Transport: &http.Transport{
	TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
	ForceAttemptHTTP2: true,
}}

var endedWatches, events atomic.Int64

type node struct{ name, leaseVersion string }

// Creates nodes, and renews the lease of each every ten seconds. A renewal's time runs from the moment at which it is due
// until it succeeds. The first third of the duration and the rest each get their own p99.
func runNodes() {
	for _, path := range []string{"/readyz", "/api/v1/namespaces/kube-node-lease"} {
		retry(func() error { _, err := call("GET", path, ""); return err })
	}
	nodes := createNodes()
	fillsBefore := cacheFills()
	began := waitForStart()
	early, late := make([][]time.Duration, len(nodes)), make([][]time.Duration, len(nodes))
	var kubelets sync.WaitGroup
	for number := range nodes {
		kubelets.Go(func() {
			for due := renewalInterval * time.Duration(number) / time.Duration(len(nodes)); due < *duration; due += renewalInterval {
				time.Sleep(due - time.Since(began))
				retry(nodes[number].renew)
				times := late
				if due < *duration/3 {
					times = early
				}
				times[number] = append(times[number], time.Since(began)-due)
			}
		})
	}
	kubelets.Wait()
	quiet, disturbed := slices.Concat(early...), slices.Concat(late...)
	renewals := int64(len(quiet) + len(disturbed))
	retry(func() error {
		if events.Load() < renewals && endedWatches.Load() == 0 {
			return fmt.Errorf("the watches have %d events for %d renewals", events.Load(), renewals)
		}
		return nil
	})
	fmt.Println("requests", renewals, "p99", p99Milliseconds(quiet), "failover", p99Milliseconds(disturbed),
		"longest", slices.Max(disturbed).Milliseconds(), "restarts", endedWatches.Load()+cacheFills()-fillsBefore)
}

func createNodes() []node {
	nodes := make([]node, *count)
	var group sync.WaitGroup
	for first := range creators {
		group.Go(func() {
			for number := first; number < len(nodes); number += creators {
				created := node{name: fmt.Sprintf("node-%05d", number)}
				must(call("POST", "/api/v1/nodes", fmt.Sprintf(`{"metadata":{"name":%q}}`, created.name)))
				created.leaseVersion = must(versionOf(call("POST", leasesPath, created.lease())))
				created.watchLease()
				nodes[number] = created
			}
		})
	}
	group.Wait()
	return nodes
}

// Each lease has its own watch. On busy cores, the API server would end one watch of all leases as too slow, with any store.
func (n node) watchLease() {
	watch := must(open("GET", leasesPath+"?watch=true&fieldSelector=metadata.name="+n.name+"&resourceVersion="+n.leaseVersion, ""))
	go func() {
		lines := bufio.NewScanner(watch.Body)
		for lines.Scan() {
			events.Add(1)
		}
		if endedWatches.Add(1) == 1 {
			log.Printf("the watch of %s has ended: %s, %v", n.name, watch.Status, lines.Err())
		}
	}()
}

func (n *node) lease() string {
	return fmt.Sprintf(`{"metadata":{"name":%q,"resourceVersion":%q},"spec":{"holderIdentity":%q,"leaseDurationSeconds":40,"renewTime":%q}}`,
		n.name, n.leaseVersion, n.name, time.Now().UTC().Format("2006-01-02T15:04:05.000000Z"))
}

// After an error the version is unknown, because the write may have been applied.
func (n *node) renew() (err error) {
	if n.leaseVersion == "" {
		if n.leaseVersion, err = versionOf(call("GET", leasesPath+"/"+n.name, "")); err != nil {
			return err
		}
	}
	n.leaseVersion, err = versionOf(call("PUT", leasesPath+"/"+n.name, n.lease()))
	return err
}

// How often the API server has filled a cache, which it does whenever it cannot resume its watch at the store.
func cacheFills() int64 {
	fills := int64(0)
	for line := range strings.Lines(string(must(call("GET", "/metrics", "")))) {
		if strings.HasPrefix(line, "apiserver_watch_cache_initializations_total{") {
			fills += must(strconv.ParseInt(strings.Fields(line)[1], 10, 64))
		}
	}
	if fills == 0 {
		log.Fatal("the API server does not report apiserver_watch_cache_initializations_total")
	}
	return fills
}

func retry(attempt func() error) {
	began := time.Now()
	for err := attempt(); err != nil; err = attempt() {
		if time.Since(began) > patience {
			log.Fatal(err)
		}
		time.Sleep(retryPause)
	}
}

func versionOf(body []byte, err error) (string, error) {
	var object struct {
		Metadata struct{ ResourceVersion string }
	}
	if err == nil {
		err = json.Unmarshal(body, &object)
	}
	return object.Metadata.ResourceVersion, err
}

func open(method, path, body string) (*http.Response, error) {
	request := must(http.NewRequest(method, "https://"+*endpoints+path, strings.NewReader(body)))
	request.Header.Set("Authorization", "Bearer "+*token)
	request.Header.Set("Content-Type", "application/json")
	return apiServer.Do(request)
}

func call(method, path, body string) ([]byte, error) {
	response, err := open(method, path, body)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, response.Status, bytes.TrimSpace(content))
	}
	return content, err
}
