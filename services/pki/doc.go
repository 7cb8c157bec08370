// Package pki issues and parses the certificates of a cluster's certificate authority (CA), nodes, client
// listeners and users. It also defines the join token, which lets a new node trust the cluster before it
// has a certificate.
//
// A certificate identifies its [Holder] by a URI rather than a host name. A node therefore keeps its
// certificate when its address changes, and a user's certificate cannot pass as a node's. Generated keys
// are ECDSA P-256, which browsers and old clients support.
//
// The functions are pure except for randomness; callers pass the time. services/peer/trust stores the
// certificates and keys.
package pki
