// Package vhost puts the virtual host of a queue or topic into its stored name: amq.vhost/HOST/NAME, or only
// NAME in the default host. Tables, permission checks and routing then need no second key. The format is
// stored, and must never change.
package vhost

import "strings"

const (
	Default  = "/"          // always exists
	Reserved = "amq.vhost/" // starts the stored names of all other hosts

	MaxHost       = 255 // bytes in the result of Escape
	MaxStoredName = len(Reserved) + MaxHost + len("/") + 255
)

var (
	escaper   = strings.NewReplacer("%", "%25", "/", "%2F")
	unescaper = strings.NewReplacer("%25", "%", "%2F", "/")
)

// Escape returns a host as it is written in stored names and in rules.
func Escape(host string) string { return escaper.Replace(host) }

// Unescape is the inverse of Escape.
func Unescape(escaped string) string { return unescaper.Replace(escaped) }

// Prefix returns the start of a host's stored names, which is also the stored name of its default exchange.
// The empty host stands for Default.
func Prefix(host string) string {
	if host == Default || host == "" {
		return ""
	}
	return Reserved + Escape(host) + "/"
}

// nowhere is a prefix that Prefix never returns, so no object has it.
const nowhere = Reserved + "%2F/"

// Join returns the stored name for a client's name. No name leads out of its host: in Default, one that starts
// with Reserved resolves to nothing.
func Join(host, name string) string { return Sibling(Prefix(host), name) }

// Sibling is like Join for the host of a stored name.
func Sibling(stored, name string) string {
	prefix, _ := Cut(stored)
	if prefix == "" && strings.HasPrefix(name, Reserved) {
		prefix = nowhere
	}
	return prefix + name
}

// Cut splits a stored name into its Prefix and the name that clients see.
func Cut(stored string) (prefix, name string) {
	if !strings.HasPrefix(stored, Reserved) {
		return "", stored
	}
	end := strings.IndexByte(stored[len(Reserved):], '/')
	if end < 0 {
		return "", stored
	}
	end += len(Reserved) + 1
	return stored[:end], stored[end:]
}

// Of returns the host of a stored name.
func Of(stored string) string {
	prefix, _ := Cut(stored)
	if prefix == "" {
		return Default
	}
	return Unescape(prefix[len(Reserved) : len(prefix)-1])
}

// Local returns the name that clients see.
func Local(stored string) string {
	_, name := Cut(stored)
	return name
}

// Same reports whether two stored names are in one host.
func Same(a, b string) bool {
	prefixA, _ := Cut(a)
	prefixB, _ := Cut(b)
	return prefixA == prefixB
}
