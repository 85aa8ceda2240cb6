// A client for `synod test --server`, for the workload lin-kv.
//
// This file speaks the test's protocol. To test another server, replace etcd.go.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
)

// Every error code but unknown promises that the request had no effect.
const (
	unknown      = 0
	notSupported = 10
	mismatch     = 22
)

var (
	errNotSupported = errors.New("this client supports only the workload lin-kv")
	errMismatch     = errors.New("the key has another value")
)

type message[Body any] struct {
	Src  string `json:"src"`
	Dest string `json:"dest"`
	Body Body   `json:"body"`
}

type request struct {
	Type                 string
	ID                   int `json:"msg_id"`
	Key, Value, From, To int
}

// execute returns the value of a read, which is nil for a missing key.
func execute(r request) (*int, error) {
	switch r.Type {
	case "init", "read":
		// An init that fails is repeated, so this read waits until the cluster serves.
		return get(r.Key)
	case "write":
		return nil, put(r.Key, r.Value)
	case "cas":
		return nil, compareAndSet(r.Key, r.From, r.To)
	}
	return nil, errNotSupported
}

func answer(r request) map[string]any {
	value, err := execute(r)
	code := unknown
	switch {
	case err == nil:
		return map[string]any{"type": r.Type + "_ok", "in_reply_to": r.ID, "value": value}
	case errors.Is(err, errMismatch):
		code = mismatch
	case errors.Is(err, errNotSupported):
		code = notSupported
	}
	return map[string]any{"type": "error", "in_reply_to": r.ID, "code": code, "text": err.Error()}
}

func main() {
	input := json.NewDecoder(os.Stdin)
	output := json.NewEncoder(os.Stdout)
	for {
		var in message[request]
		if err := input.Decode(&in); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatalf("cannot read a request: %v", err)
		}
		out := message[any]{Src: in.Dest, Dest: in.Src, Body: answer(in.Body)}
		if err := output.Encode(out); err != nil {
			log.Fatalf("cannot write a reply: %v", err)
		}
	}
}
