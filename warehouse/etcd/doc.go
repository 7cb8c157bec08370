// Package etcd serves the etcd v3 API on top of package warehouse. One listener, the [Door], serves
// etcd's gRPC services and their JSON gateway on one port.
//
// The package translates requests, responses and errors, runs watch streams, and exposes NekoQ's users
// and roles through etcd's Auth service. It stores the members' client URLs and the IDs of members that
// were added with MemberAdd. Package warehouse implements keys and leases. docs/migrate/etcd.md lists what
// differs from etcd.
//
// A Door is safe for concurrent use. The number of goroutines of a watch stream does not depend on the
// number of its watches. Package server wires the listener into a node.
package etcd
