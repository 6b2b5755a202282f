// An application for the tests on several nodes: etcd's Go client, with the keepalive of docs/kubernetes/connect.md.
//
// Each of its clients writes new keys through a Service until the program is killed. It prints one line of JSON for each write.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	keepAliveTime    = 10 * time.Second
	keepAliveTimeout = 5 * time.Second
	writeLimit       = 10 * time.Second
	// The time limit of a visitor, for its connection and its write.
	visitLimit = 2 * time.Second
	pause      = 300 * time.Millisecond
)

var (
	endpoint     = flag.String("endpoint", "", "the URL of the Service")
	nameServer   = flag.String("name-server", "", "the address and port of the cluster's name server")
	certificates = flag.String("certificates", "", "the folder with ca.crt, tls.crt and tls.key")
	prefix       = flag.String("prefix", "", "the beginning of all keys")
	members      = flag.Int("members", 0, "keep one client for each of this many members behind the Service; with 0, each write has a new client")
)

type write struct {
	Client int       `json:"client"`
	Key    string    `json:"key"`
	Began  time.Time `json:"began"`
	Ended  time.Time `json:"ended"`
	Error  string    `json:"error,omitempty"`
}

func main() {
	flag.Parse()
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, *nameServer)
	}}
	config, err := configure()
	if err != nil {
		log.Fatal(err)
	}
	writes := make(chan write)
	if *members == 0 {
		go repeat(0, writes, func(key string) error { return visit(config, key) })
	}
	for number, client := range connectToEach(config) {
		go repeat(number, writes, func(key string) error { return put(client, key, writeLimit) })
	}
	output := json.NewEncoder(os.Stdout)
	for outcome := range writes {
		if err := output.Encode(outcome); err != nil {
			log.Fatal(err)
		}
	}
}

func configure() (clientv3.Config, error) {
	files := transport.TLSInfo{
		TrustedCAFile: filepath.Join(*certificates, "ca.crt"),
		CertFile:      filepath.Join(*certificates, "tls.crt"),
		KeyFile:       filepath.Join(*certificates, "tls.key"),
	}
	tlsConfig, err := files.ClientConfig()
	config := clientv3.Config{
		Endpoints:            []string{*endpoint},
		TLS:                  tlsConfig,
		DialKeepAliveTime:    keepAliveTime,
		DialKeepAliveTimeout: keepAliveTimeout,
		Logger:               zap.NewNop(),
	}
	if password := os.Getenv("ROOT_PASSWORD"); password != "" {
		config.Username, config.Password, config.DialTimeout = "root", password, writeLimit
	}
	return config, err
}

// The Service chooses a member at random. So this opens clients until each member has one, and every fault hits a client.
func connectToEach(config clientv3.Config) []*clientv3.Client {
	var clients []*clientv3.Client
	reached := map[uint64]bool{}
	for len(clients) < *members {
		client, member, err := connect(config)
		switch {
		case err != nil:
			log.Print(err)
			time.Sleep(pause)
		case reached[member]:
			client.Close()
		default:
			reached[member] = true
			clients = append(clients, client)
		}
	}
	return clients
}

// Returns a client and the id of its member.
func connect(config clientv3.Config) (*clientv3.Client, uint64, error) {
	client, err := clientv3.New(config)
	if err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), visitLimit)
	defer cancel()
	response, err := client.Get(ctx, *prefix)
	if err != nil {
		client.Close()
		return nil, 0, err
	}
	return client, response.Header.MemberId, nil
}

func repeat(client int, writes chan<- write, attempt func(key string) error) {
	for number := 0; ; number++ {
		outcome := write{Client: client, Key: fmt.Sprintf("%s%d/%d", *prefix, client, number), Began: time.Now()}
		if err := attempt(outcome.Key); err != nil {
			outcome.Error = err.Error()
		}
		outcome.Ended = time.Now()
		writes <- outcome
		time.Sleep(pause)
	}
}

func visit(config clientv3.Config, key string) error {
	client, err := clientv3.New(config)
	if err != nil {
		return err
	}
	defer client.Close()
	return put(client, key, visitLimit)
}

func put(client *clientv3.Client, key string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := client.Put(ctx, key, "")
	return err
}
