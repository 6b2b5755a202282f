package embed

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

// Config has only the settings that reach the server. So a test that needs another one does not compile.
type Config struct {
	Name                        string
	Dir                         string
	InitialCluster              string
	ListenPeerUrls              []url.URL
	AdvertisePeerUrls           []url.URL
	ListenClientUrls            []url.URL
	AdvertiseClientUrls         []url.URL
	ClientTLSInfo               transport.TLSInfo
	UnsafeNoFsync               bool
	QuotaBackendBytes           int64
	WatchProgressNotifyInterval time.Duration
	// The server's log goes here, at the level "debug".
	ZapLoggerBuilder *zap.Logger
}

func NewConfig() *Config {
	return &Config{Name: "default", ZapLoggerBuilder: zap.NewNop()}
}

func NewZapLoggerBuilder(logger *zap.Logger) *zap.Logger {
	return logger
}

func (config *Config) InitialClusterFromName(name string) string {
	return strings.Join(withPrefix(name+"=", config.AdvertisePeerUrls), ",")
}

// flags returns etcd's flags for the settings that are not empty.
func (config *Config) flags() []string {
	var flags []string
	add := func(name string, value any, isSet bool) {
		if isSet {
			flags = append(flags, fmt.Sprintf("--%s=%v", name, value))
		}
	}
	addText := func(name, value string) { add(name, value, value != "") }
	addURLs := func(name string, urls []url.URL) { addText(name, strings.Join(withPrefix("", urls), ",")) }

	addText("name", config.Name)
	addText("data-dir", config.Dir)
	addText("initial-cluster", config.InitialCluster)
	addURLs("listen-peer-urls", config.ListenPeerUrls)
	addURLs("initial-advertise-peer-urls", config.AdvertisePeerUrls)
	addURLs("listen-client-urls", config.ListenClientUrls)
	addURLs("advertise-client-urls", config.AdvertiseClientUrls)
	addText("cert-file", config.ClientTLSInfo.CertFile)
	addText("key-file", config.ClientTLSInfo.KeyFile)
	addText("trusted-ca-file", config.ClientTLSInfo.TrustedCAFile)
	add("unsafe-no-fsync", true, config.UnsafeNoFsync)
	add("quota-backend-bytes", config.QuotaBackendBytes, config.QuotaBackendBytes != 0)
	add("watch-progress-notify-interval", config.WatchProgressNotifyInterval, config.WatchProgressNotifyInterval != 0)
	return flags
}

func withPrefix(prefix string, urls []url.URL) []string {
	texts := make([]string, len(urls))
	for index, address := range urls {
		texts[index] = prefix + address.String()
	}
	return texts
}
