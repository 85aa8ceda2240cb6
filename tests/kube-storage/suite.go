// Package suite names the packages whose tests are run, so that "go mod tidy" keeps their module and the checksums
// that their tests need.
package suite

import (
	_ "k8s.io/apiserver/pkg/storage/cacher/delegator"
	_ "k8s.io/apiserver/pkg/storage/etcd3"
)
