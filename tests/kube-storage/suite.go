// Package suite names the package whose tests are run, so that "go mod tidy" keeps its module and the checksums
// that its tests need.
package suite

import _ "k8s.io/apiserver/pkg/storage/etcd3"
