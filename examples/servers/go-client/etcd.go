// Registers on the JSON gateway of etcd or Synod.

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"time"
)

// Go does not repeat a POST that it has sent. That matters: a write that timed out may still take effect.
var client = http.Client{Timeout: time.Second}

type object = map[string]any

type response struct {
	Kvs       []struct{ Value []byte }
	Succeeded bool
	Message   string
}

// encode returns bytes, which JSON carries in Base64, as the gateway expects.
func encode(number int) []byte {
	return []byte(strconv.Itoa(number))
}

func call(method string, fields object) (response, error) {
	var result response
	body, err := json.Marshal(fields)
	if err != nil {
		return result, err
	}
	url := "http://" + os.Getenv("ADDRESS") + ":2379/v3/kv/" + method
	reply, err := client.Post(url, "application/json", bytes.NewReader(body))
	if err != nil {
		return result, err
	}
	defer reply.Body.Close()
	err = json.NewDecoder(reply.Body).Decode(&result)
	if reply.StatusCode != http.StatusOK {
		return result, fmt.Errorf("%s: %s", reply.Status, result.Message)
	}
	return result, err
}

func get(key int) (*int, error) {
	result, err := call("range", object{"key": encode(key)})
	if err != nil || len(result.Kvs) == 0 {
		return nil, err
	}
	value, err := strconv.Atoi(string(result.Kvs[0].Value))
	return &value, err
}

func put(key, value int) error {
	_, err := call("put", object{"key": encode(key), "value": encode(value)})
	return err
}

func compareAndSet(key, from, to int) error {
	compare := object{"key": encode(key), "target": "VALUE", "value": encode(from)}
	write := object{"request_put": object{"key": encode(key), "value": encode(to)}}
	result, err := call("txn", object{"compare": []object{compare}, "success": []object{write}})
	if err == nil && !result.Succeeded {
		return errMismatch
	}
	return err
}
