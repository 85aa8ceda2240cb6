// This file has the settings that Kubernetes' tests choose for a server, and translates them into flags.

package embed

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"time"
)

// Config has only the settings that the adapter knows how to handle. If a later version of the tests uses another
// setting, the test program does not compile, so no setting is ever dropped unnoticed.
type Config struct {
	// Dir is the directory for the server's data. The test deletes it.
	Dir string
	// WatchProgressNotifyInterval is the time between progress notifications. Zero selects the server's default.
	WatchProgressNotifyInterval time.Duration
	// UnsafeNoFsync permits the server to skip syncs. Synod accepts the flag, and syncs regardless.
	UnsafeNoFsync bool
	// QuotaBackendBytes limits the size of the store. Zero selects the server's default.
	QuotaBackendBytes int64

	// The next six settings must describe a single member without TLS. The rig chooses that member's name and ports
	// itself, because it can reserve the ports against other processes. The tests get the address from ClientURLs.
	Name                string
	InitialCluster      string
	ListenClientUrls    []url.URL
	AdvertiseClientUrls []url.URL
	ListenPeerUrls      []url.URL
	AdvertisePeerUrls   []url.URL

	// ClientTLSInfo has no fields, so a test cannot ask for TLS.
	ClientTLSInfo noTLS
	// ZapLoggerBuilder is not used: Synod logs to a file, which is printed if the run fails.
	ZapLoggerBuilder unusedLogger
}

type noTLS struct{}

type unusedLogger struct{}

// NewConfig returns the default settings.
func NewConfig() *Config {
	return &Config{Name: "default"}
}

// NewZapLoggerBuilder accepts the test's logger and discards it.
func NewZapLoggerBuilder(any) unusedLogger {
	return unusedLogger{}
}

// ClientConfig returns no TLS settings, so the client connects in plain text.
func (noTLS) ClientConfig() (*tls.Config, error) {
	return nil, nil
}

// InitialClusterFromName returns the value of InitialCluster for a cluster that has only the named member.
func (config *Config) InitialClusterFromName(name string) string {
	if len(config.AdvertisePeerUrls) == 0 {
		return ""
	}
	return name + "=" + config.AdvertisePeerUrls[0].String()
}

// flags translates the settings into flags of `synod serve`, or says which setting has no translation.
func (config *Config) flags() ([]string, error) {
	addresses := map[string][]url.URL{
		"ListenClientUrls":    config.ListenClientUrls,
		"AdvertiseClientUrls": config.AdvertiseClientUrls,
		"ListenPeerUrls":      config.ListenPeerUrls,
		"AdvertisePeerUrls":   config.AdvertisePeerUrls,
	}
	for setting, urls := range addresses {
		if len(urls) != 1 || urls[0].Scheme != "http" {
			return nil, fmt.Errorf("cannot translate %s=%v: expected one http URL", setting, urls)
		}
	}
	if config.InitialCluster != config.InitialClusterFromName(config.Name) {
		return nil, fmt.Errorf("cannot translate InitialCluster=%s: expected only this member", config.InitialCluster)
	}

	flags := []string{"--log-level=error"}
	if config.UnsafeNoFsync {
		flags = append(flags, "--unsafe-no-fsync")
	}
	if config.WatchProgressNotifyInterval != 0 {
		flags = append(flags, "--watch-progress-notify-interval="+config.WatchProgressNotifyInterval.String())
	}
	if config.QuotaBackendBytes != 0 {
		flags = append(flags, fmt.Sprintf("--quota-backend-bytes=%d", config.QuotaBackendBytes))
	}
	return flags, nil
}
