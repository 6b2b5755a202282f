// The storage tests of Kubernetes. The versions are those of the newest Kubernetes in tests/peers.
// After a change, run `go list -mod=mod -tags e2e -test -deps` on the tested packages, and never `go mod tidy`.
module mainstay.invalid/peers/outside/apiserver

go 1.27.0

// Our adapter, which starts a program instead of an embedded etcd.
replace go.etcd.io/etcd/server/v3 => ./server

require k8s.io/apiserver v0.38.0
