// Runs reads, writes and compare-and-sets against Synod or etcd, and prints their history for `synod check`.
// It uses the JSON API, so it needs only the standard library.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	endpoints    = flag.String("endpoints", "", "client URLs, separated by commas (required)")
	operations   = flag.Int64("operations", 5000, "operations in total")
	clients      = flag.Int("clients", 8, "concurrent clients")
	timeout      = flag.Duration("timeout", time.Second, "time limit of one operation")
	serializable = flag.Bool("serializable", false, "read the local data of a member, which may be stale")

	began = time.Now()
	// New keys for each run, because the checker assumes that they start empty.
	prefix = fmt.Sprintf("register-%d/", began.UnixNano())
)

// object is a JSON object. The API wants keys and values in base64, which is how Go encodes a []byte.
type object = map[string]any

type reply struct {
	Kvs       []struct{ Value []byte }
	Succeeded bool
}

func post(endpoint, method string, request object) (answer reply, err error) {
	body, err := json.Marshal(request)
	if err != nil {
		return answer, err
	}
	client := http.Client{Timeout: *timeout}
	response, err := client.Post(endpoint+"/v3/kv/"+method, "application/json", bytes.NewReader(body))
	if err != nil {
		return answer, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return answer, fmt.Errorf("%s answered %s", endpoint, response.Status)
	}
	err = json.NewDecoder(response.Body).Decode(&answer)
	return answer, err
}

// execute runs one random operation, and adds it to line. seen holds the client's last read of each key.
func execute(endpoint, key, value string, seen map[string]string, line object) error {
	name := []byte(prefix + key)
	put := object{"key": name, "value": []byte(value)}
	switch choice := rand.Intn(4); {
	case choice < 2:
		line["f"], line["value"] = "read", nil
		answer, err := post(endpoint, "range", object{"key": name, "serializable": *serializable})
		if err == nil && len(answer.Kvs) > 0 {
			seen[key] = string(answer.Kvs[0].Value)
			line["value"] = seen[key]
		}
		return err
	case choice == 2 && seen[key] != "":
		line["f"], line["value"] = "cas", []string{seen[key], value}
		compare := object{"key": name, "target": "VALUE", "result": "EQUAL", "value": []byte(seen[key])}
		answer, err := post(endpoint, "txn", object{"compare": []object{compare}, "success": []object{{"request_put": put}}})
		if err == nil {
			line["result"] = answer.Succeeded
		}
		return err
	default:
		line["f"], line["value"] = "write", value
		_, err := post(endpoint, "put", put)
		return err
	}
}

// client runs one operation at a time against one member, and prints a line for each.
func client(process int, endpoint string, numbers *atomic.Int64, record func(object)) {
	seen := map[string]string{}
	for number := numbers.Add(1); number <= *operations; number = numbers.Add(1) {
		key := strconv.Itoa(rand.Intn(4))
		line := object{"process": process, "key": key, "start": time.Since(began)}
		// Unique values let the checker find the writer of each one.
		err := execute(endpoint, key, strconv.FormatInt(number, 10), seen, line)
		var network *net.OpError
		switch {
		case err == nil:
			line["type"], line["end"] = "ok", time.Since(began)
		case line["f"] == "read" || errors.As(err, &network) && network.Op == "dial":
			// A read changes nothing, and without a connection nothing was sent.
			line["type"], line["end"] = "fail", time.Since(began)
		default:
			// The write may still take effect. It stays open in the history, so the client continues as a new process.
			line["type"] = "info"
			process += *clients
		}
		record(line)
		if err != nil {
			time.Sleep(100 * time.Millisecond)
		}
	}
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *endpoints == "" || *operations < 1 || *clients < 1 || *timeout <= 0 {
		log.Fatal("-endpoints is required, and -operations, -clients and -timeout must be positive; see -help")
	}
	members := strings.Split(*endpoints, ",")
	for index, member := range members {
		if member = strings.Trim(member, " /"); !strings.Contains(member, "://") {
			member = "http://" + member
		}
		members[index] = member
	}
	http.DefaultTransport.(*http.Transport).MaxIdleConnsPerHost = *clients
	if _, err := post(members[0], "range", object{"key": []byte(prefix)}); err != nil {
		log.Fatalf("cannot read from the first endpoint: %v", err)
	}

	var lock sync.Mutex
	record := func(line object) {
		lock.Lock()
		defer lock.Unlock()
		if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
			log.Fatalf("cannot write the history: %v", err)
		}
	}
	record(object{"synod": "history", "model": "register", "initial": nil})
	var numbers atomic.Int64
	var running sync.WaitGroup
	for process := 0; process < *clients; process++ {
		running.Add(1)
		go func(process int) {
			defer running.Done()
			client(process, members[process%len(members)], &numbers, record)
		}(process)
	}
	running.Wait()

	if _, err := post(members[0], "deleterange", object{"key": []byte(prefix), "range_end": []byte(prefix + "~")}); err != nil {
		log.Printf("cannot delete the keys under %s: %v", prefix, err)
	}
}
