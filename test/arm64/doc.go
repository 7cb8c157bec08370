// Package arm64 runs a node for arm64 under qemu in a cluster with two nodes of this machine, to show that the
// appliers agree across processors. Test code only.
package arm64
