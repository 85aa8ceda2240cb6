package suite

import (
	"fmt"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/storage"
	cachertesting "k8s.io/apiserver/pkg/storage/cacher/testing"
	"k8s.io/apiserver/pkg/storage/cacher/testing/setup"
)

const (
	gets = 200
	// A client's pause between two GETs. It is no divisor of the cache's period of 100 ms.
	getPause   = 23 * time.Millisecond
	writePause = 10 * time.Millisecond
)

// TestQuietGet prints how long the API server's cache takes for a consistent GET of a pod that does not change, while
// another connection writes other keys.
func TestQuietGet(t *testing.T) {
	cachertesting.ForceRequestWatchProgressSupport(t)
	ctx, cache, server, terminate := setup.SetupWithEtcdServer(t)
	t.Cleanup(terminate)
	const key = "/pods/default/quiet"
	pod := &example.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "quiet"}}
	if err := cache.Create(ctx, key, pod, &example.Pod{}, 0); err != nil {
		t.Fatal(err)
	}

	writer, err := clientv3.New(clientv3.Config{Endpoints: server.V3Client.Endpoints()})
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	ticker := time.NewTicker(writePause)
	defer ticker.Stop()
	go func() {
		for range ticker.C {
			// An error ends the writes, which the count below then shows.
			if _, err := writer.Put(t.Context(), "/elsewhere", "value"); err != nil {
				return
			}
		}
	}()

	begin := time.Now()
	var times []time.Duration
	for range gets {
		time.Sleep(getPause)
		start := time.Now()
		got := &example.Pod{}
		if err := cache.Get(ctx, key, storage.GetOptions{}, got); err != nil || got.Name != pod.Name {
			t.Fatalf("got the pod %q, and the error %v", got.Name, err)
		}
		times = append(times, time.Since(start))
	}
	written, err := writer.Get(ctx, "/elsewhere")
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(times)
	milliseconds := func(percent int) float64 { return times[gets*percent/100].Seconds() * 1000 }
	rate := float64(written.Kvs[0].Version) / time.Since(begin).Seconds()
	fmt.Printf("quiet GET: median %.2f ms, p99 %.2f ms, beside %.0f writes a second\n", milliseconds(50), milliseconds(99), rate)
}
