// The tests `tests/common` of etcd. The versions are those of ../../etcd.
// After a change, run `go list -mod=mod -tags e2e -test -deps` on the tested packages, and never `go mod tidy`.
module mainstay.invalid/peers/outside/etcd

go 1.26.0

require go.etcd.io/etcd/tests/v3 v3.7.5
