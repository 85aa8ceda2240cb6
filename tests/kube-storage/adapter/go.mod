// This module takes the name of etcd's server so that ../go.mod can replace it. It contains no code of etcd.
module go.etcd.io/etcd/server/v3

go 1.27.0
