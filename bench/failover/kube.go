package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	configMaps   = "/api/v1/namespaces/default/configmaps"
	managerLease = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"
	kubeInterval = 50 * time.Millisecond
)

type kubeResult struct {
	cutTarget
	waits
	KeptLease bool `json:"kept_lease"`
}

func kubeCommand(flags *flag.FlagSet) measurement {
	var s cutSettings
	s.addFlags(flags)
	programs := flags.String("kubernetes", "", "the `directory` with kube-apiserver and kube-controller-manager")
	return func(ctx context.Context, o *options) (*report, error) {
		if *programs == "" {
			return nil, errors.New("--kubernetes is required")
		}
		version, err := command(filepath.Join(*programs, "kube-apiserver"), "--version").Output()
		if err != nil {
			return nil, fmt.Errorf("--kubernetes: %w", err)
		}
		var results []kubeResult
		for _, store := range o.stores() {
			more, err := s.measureKube(ctx, store, *programs)
			if err != nil {
				return nil, err
			}
			results = append(results, more...)
		}
		r := &report{Results: results, textColumns: 2,
			header: []string{"store", "cut off", "longest wait", "failed requests", "controller manager's lease"}}
		for _, one := range results {
			lease := "lost"
			if one.KeptLease {
				lease = "kept"
			}
			r.rows = append(r.rows, []string{one.Store, one.Role, millis(one.LongestMillis), count(one.Failed), lease})
		}
		r.notes = []string{
			fmt.Sprintf("%s: an API server with all endpoints, and a controller manager with the default leader election.", strings.TrimSpace(string(version))),
			fmt.Sprintf("Three writers and one reader call the API server every %d ms; each cut lasts %s.", kubeInterval.Milliseconds(), seconds(s.lasts)),
		}
		return r, nil
	}
}

func (s cutSettings) measureKube(ctx context.Context, store store, programs string) (results []kubeResult, err error) {
	c, err := startCluster(ctx, store, "kube", newNetwork(0, 0))
	if err != nil {
		return nil, err
	}
	defer c.stop()
	p := &controlPlane{cluster: c, programs: programs}
	defer p.stop()
	if err := p.startAPIServer(ctx); err != nil {
		return nil, err
	}
	requests, err := p.configMapRequests(ctx)
	if err != nil {
		return nil, err
	}
	err = s.eachMember(ctx, c, func(m *member, target cutTarget) error {
		if p.manager == nil || !p.manager.running() {
			if err := p.startManager(); err != nil {
				return err
			}
		}
		before, err := p.awaitRenewal(ctx)
		if err != nil {
			return err
		}
		if !p.manager.running() {
			return fmt.Errorf("the controller manager exited before the cut; its log ends with:\n%s", logTail(c.log("manager")))
		}
		callers := startCallers(ctx, kubeInterval, requests)
		sleep(ctx, warmUp)
		callers.endWarmUp()
		err = s.cutOff(ctx, c, m, func(context.Context) {})
		result := kubeResult{cutTarget: target, waits: callers.finish()}
		if err != nil {
			return err
		}
		// A controller manager exits when it loses its lease.
		after, err := p.awaitRenewal(ctx)
		result.KeptLease = p.manager.running() && after == before
		results = append(results, result)
		progress("%s, %s (%s) cut off: %s, lease kept: %t", store.name, m.name, target.Role, millis(result.LongestMillis), result.KeptLease)
		return err
	})
	return results, err
}

// A controlPlane is a Kubernetes API server and a controller manager on a cluster.
type controlPlane struct {
	cluster            *cluster
	programs, url      string
	client             *http.Client
	apiServer, manager *process
}

func (p *controlPlane) startAPIServer(ctx context.Context) error {
	c, keys := p.cluster, p.cluster.credentials
	address, err := c.reservePort()
	if err != nil {
		return err
	}
	_, port, _ := net.SplitHostPort(address)
	p.url = "https://" + address
	p.client = &http.Client{Transport: &http.Transport{TLSClientConfig: keys.tls.Clone(), ForceAttemptHTTP2: true}}
	p.apiServer, err = startProcess(c.log("apiserver"), filepath.Join(p.programs, "kube-apiserver"),
		"--etcd-servers="+strings.Join(endpoints(c.members), ","),
		"--etcd-cafile="+keys.caFile, "--etcd-certfile="+keys.certFile, "--etcd-keyfile="+keys.keyFile,
		"--bind-address="+loopback, "--secure-port="+port, "--advertise-address="+loopback, "--endpoint-reconciler-type=none",
		"--tls-cert-file="+keys.certFile, "--tls-private-key-file="+keys.keyFile, "--client-ca-file="+keys.caFile,
		"--service-account-issuer="+p.url, "--service-account-key-file="+keys.certFile, "--service-account-signing-key-file="+keys.keyFile,
		"--service-cluster-ip-range=10.0.0.0/24", "--authorization-mode=RBAC")
	if err != nil {
		return err
	}
	err = retry(ctx, startLimit, "the API server", func(ctx context.Context) error {
		if !p.apiServer.running() {
			return nil
		}
		_, err := p.call(ctx, http.MethodGet, "/readyz", "")
		return err
	})
	if !p.apiServer.running() {
		err = errors.New("the API server exited")
	}
	if err != nil {
		return fmt.Errorf("%w; its log ends with:\n%s", err, logTail(c.log("apiserver")))
	}
	return nil
}

func (p *controlPlane) startManager() (err error) {
	c, keys := p.cluster, p.cluster.credentials
	config := filepath.Join(c.dir, "kubeconfig")
	text := fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "local",
		"contexts": [{"name": "local", "context": {"cluster": "local", "user": "admin"}}],
		"clusters": [{"name": "local", "cluster": {"server": %q, "certificate-authority": %q}}],
		"users": [{"name": "admin", "user": {"client-certificate": %q, "client-key": %q}}]}`,
		p.url, keys.caFile, keys.certFile, keys.keyFile)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return err
	}
	p.manager, err = startProcess(c.log("manager"), filepath.Join(p.programs, "kube-controller-manager"),
		"--kubeconfig="+config, "--leader-elect", "--secure-port=0", "--flex-volume-plugin-dir="+filepath.Join(c.dir, "plugins"))
	return err
}

func (p *controlPlane) stop() {
	for _, server := range []*process{p.manager, p.apiServer} {
		if server != nil {
			server.kill()
		}
	}
}

func (p *controlPlane) call(ctx context.Context, method, path, body string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, p.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := p.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= 300 {
		var status struct{ Message string }
		_ = json.Unmarshal(text, &status) // Not every error has a message.
		err = fmt.Errorf("%s: %s", response.Status, status.Message)
	}
	return text, err
}

// configMapRequests creates a config map for each writer, and returns the requests of the writers and the reader.
func (p *controlPlane) configMapRequests(ctx context.Context) ([]func(context.Context) error, error) {
	// Without a resource version, the API server reads from the store.
	requests := []func(context.Context) error{func(ctx context.Context) error {
		_, err := p.call(ctx, http.MethodGet, configMaps+"/writer-0", "")
		return err
	}}
	for writer := range writersPerClient {
		name, writes := fmt.Sprint("writer-", writer), 0
		write := func(ctx context.Context, method, path string) error {
			writes++
			_, err := p.call(ctx, method, path, fmt.Sprintf(`{"metadata": {"name": %q}, "data": {"writes": "%d"}}`, name, writes))
			return err
		}
		// The default namespace may not exist yet.
		if err := retry(ctx, startLimit, "a config map", func(ctx context.Context) error { return write(ctx, http.MethodPost, configMaps) }); err != nil {
			return nil, err
		}
		requests = append(requests, func(ctx context.Context) error { return write(ctx, http.MethodPut, configMaps+"/"+name) })
	}
	return requests, nil
}

// awaitRenewal returns the holder of the controller manager's lease after its next renewal, or "" if the controller
// manager exits.
func (p *controlPlane) awaitRenewal(ctx context.Context) (holder string, err error) {
	var firstSeen string
	err = retry(ctx, startLimit, "the controller manager to renew its lease", func(ctx context.Context) error {
		if !p.manager.running() {
			return nil
		}
		text, err := p.call(ctx, http.MethodGet, managerLease, "")
		if err != nil {
			return err
		}
		var lease struct {
			Spec struct{ HolderIdentity, RenewTime string }
		}
		if err := json.Unmarshal(text, &lease); err != nil {
			return err
		}
		if firstSeen == "" {
			firstSeen = lease.Spec.RenewTime
		}
		if lease.Spec.RenewTime == firstSeen {
			return errors.New("no renewal since " + firstSeen)
		}
		holder = lease.Spec.HolderIdentity
		return nil
	})
	return holder, err
}
