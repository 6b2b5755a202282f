// Package embed takes the place of etcd's package of this name in the storage tests of Kubernetes.
// It starts the program `etcd` of the folder OUTSIDE_PROGRAMS, where the original runs etcd inside the test.
package embed

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
)

const (
	readyLine     = "ready to serve client requests"
	takenPortLine = "address already in use"
)

// Etcd is a running server. The tests reach it under the names of etcd's library.
type Etcd struct {
	Server *Etcd

	config   *Config
	process  *exec.Cmd
	ready    chan struct{}
	exited   chan struct{}
	failure  chan error
	stopping atomic.Bool
}

// StartEtcd returns when the server is ready or has exited.
func StartEtcd(config *Config) (*Etcd, error) {
	process := exec.Command(filepath.Join(os.Getenv("OUTSIDE_PROGRAMS"), "etcd"), config.flags()...)
	output, err := process.StderrPipe()
	if err != nil {
		return nil, err
	}
	process.Stdout = process.Stderr
	if err := process.Start(); err != nil {
		return nil, err
	}
	etcd := &Etcd{
		config:  config,
		process: process,
		ready:   make(chan struct{}),
		exited:  make(chan struct{}),
		failure: make(chan error, 1),
	}
	etcd.Server = etcd
	go etcd.follow(bufio.NewReader(output))
	select {
	case <-etcd.ready:
		return etcd, nil
	case err := <-etcd.failure:
		return nil, err
	}
}

// follow reads the log until the server exits, and reports an exit that nobody asked for.
func (etcd *Etcd) follow(output *bufio.Reader) {
	defer close(etcd.exited)
	defer close(etcd.failure)
	var log strings.Builder
	isReady := false
	for {
		line, err := output.ReadString('\n')
		log.WriteString(line)
		etcd.config.ZapLoggerBuilder.Debug(line)
		if !isReady && strings.Contains(line, readyLine) {
			isReady = true
			close(etcd.ready)
		}
		if err != nil {
			break
		}
	}
	status := etcd.process.Wait()
	switch {
	case etcd.stopping.Load():
	case strings.Contains(strings.ToLower(log.String()), takenPortLine):
		// The tests then choose other ports.
		etcd.failure <- fmt.Errorf("%w:\n%s", syscall.EADDRINUSE, &log)
	default:
		etcd.failure <- fmt.Errorf("the server has exited (%v):\n%s", status, &log)
	}
}

func (etcd *Etcd) Close() {
	etcd.stopping.Store(true)
	// This fails only if the server has exited already, which `follow` reports.
	_ = etcd.process.Process.Signal(syscall.SIGTERM)
	<-etcd.exited
}

func (etcd *Etcd) Stop()                        { etcd.Close() }
func (etcd *Etcd) Err() <-chan error            { return etcd.failure }
func (etcd *Etcd) ReadyNotify() <-chan struct{} { return etcd.ready }
func (etcd *Etcd) Cluster() *Etcd               { return etcd }
func (etcd *Etcd) ClientURLs() []string         { return withPrefix("", etcd.config.AdvertiseClientUrls) }
