// Package embed starts `synod serve` where Kubernetes' storage tests expect to start an embedded etcd. It exports the
// names that those tests use, and nothing else. The script tests/kube-storage/run sets three variables for it:
//
//	SYNOD          the program to test
//	SYNOD_RIG      the program synod-rig (lab/rig/src/main.rs), which starts and stops each server
//	SYNOD_REPORTS  a directory that gets a subdirectory for each server, with its log and its final metrics
package embed

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// Etcd is what the tests hold of a running server.
type Etcd struct {
	Server *Server
}

// Server is a Synod cluster of one member. Its rig kills the member when the rig's input closes, which also happens
// if the test program panics or is killed.
type Server struct {
	rig       *exec.Cmd
	commands  io.WriteCloser
	answers   *json.Decoder
	clientURL string
	reportDir string
}

// answer has the fields of the rig's answers that the adapter reads.
type answer struct {
	Error   string
	Members []struct{ Port int }
}

// StartEtcd starts Synod, and returns when it serves clients.
func StartEtcd(config *Config) (*Etcd, error) {
	flags, err := config.flags()
	if err != nil {
		return nil, err
	}
	server, err := startRig()
	if err != nil {
		return nil, fmt.Errorf("cannot start synod-rig: %w", err)
	}
	if err := server.startMember(config.Dir, flags); err != nil {
		server.Stop()
		return nil, fmt.Errorf("cannot start Synod: %w", err)
	}
	return &Etcd{Server: server}, nil
}

// Close saves the server's metrics and stops it. If the server has crashed, the metrics are missing from its report,
// and that fails the run.
func (etcd *Etcd) Close() {
	if err := etcd.Server.saveMetrics(); err != nil {
		log.Printf("cannot save the metrics of %s: %v", etcd.Server.clientURL, err)
	}
	etcd.Server.Stop()
}

// Err returns a closed channel. A crash of the server is detected by Close instead.
func (*Etcd) Err() <-chan error {
	errors := make(chan error)
	close(errors)
	return errors
}

// ReadyNotify returns a closed channel, because StartEtcd has already waited for the server.
func (*Server) ReadyNotify() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// Cluster returns the server itself, which is the whole cluster.
func (server *Server) Cluster() *Server {
	return server
}

// ClientURLs returns the address that clients connect to.
func (server *Server) ClientURLs() []string {
	return []string{server.clientURL}
}

// Stop kills the member, and waits until it and its rig have exited.
func (server *Server) Stop() {
	server.commands.Close()
	if err := server.rig.Wait(); err != nil {
		log.Printf("synod-rig failed: %v", err)
	}
}

func startRig() (*Server, error) {
	rig := exec.Command(os.Getenv("SYNOD_RIG"))
	// The script reads this stream to its end, and so waits for every rig.
	rig.Stderr = os.Stderr
	commands, err := rig.StdinPipe()
	if err != nil {
		return nil, err
	}
	answers, err := rig.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := rig.Start(); err != nil {
		return nil, err
	}
	return &Server{rig: rig, commands: commands, answers: json.NewDecoder(answers)}, nil
}

func (server *Server) startMember(dataDir string, flags []string) error {
	reportDir, err := os.MkdirTemp(os.Getenv("SYNOD_REPORTS"), "server-")
	if err != nil {
		return err
	}
	server.reportDir = reportDir

	created, err := server.send(map[string]any{
		"command":   "create",
		"program":   os.Getenv("SYNOD"),
		"members":   1,
		"flags":     flags,
		"directory": dataDir,
		"logs":      reportDir,
	})
	if err != nil {
		return err
	}
	server.clientURL = fmt.Sprintf("http://127.0.0.1:%d", created.Members[0].Port)

	if _, err := server.send(map[string]any{"command": "start", "member": 0}); err != nil {
		return err
	}
	_, err = server.send(map[string]any{"command": "ready"})
	return err
}

// send gives the rig one command, and waits for its answer.
func (server *Server) send(command map[string]any) (answer, error) {
	var reply answer
	if err := json.NewEncoder(server.commands).Encode(command); err != nil {
		return reply, err
	}
	if err := server.answers.Decode(&reply); err != nil {
		return reply, err
	}
	if reply.Error != "" {
		return reply, fmt.Errorf("%s: %s", command["command"], reply.Error)
	}
	return reply, nil
}

func (server *Server) saveMetrics() error {
	client := http.Client{Timeout: time.Minute}
	response, err := client.Get(server.clientURL + "/metrics")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(server.reportDir, "metrics"), metrics, 0o600)
}
