// Command coredns is CoreDNS with only the plugins that the node's Corefile uses.
//
// The official program also has the clients of several clouds, which take minutes to compile.
package main

import (
	"github.com/coredns/coredns/coremain"

	// Each package registers its plugin.
	_ "github.com/coredns/coredns/plugin/bind"
	_ "github.com/coredns/coredns/plugin/cache"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/kubernetes"
	_ "github.com/coredns/coredns/plugin/template"
)

func main() {
	coremain.Run()
}
