// Package syncmap hides sync.Map behind an interface, for the fields of types that many packages import.
//
// sync.Map is built on generic types. The compiler builds each generic type that an importer can reach, even
// through unexported fields, once more in that importer and in its tests. Elsewhere, use sync.Map itself.
package syncmap

import "sync"

// Map is a *sync.Map.
type Map interface {
	Load(key any) (value any, ok bool)
	Store(key, value any)
	Delete(key any)
	Range(yield func(key, value any) bool)
}

// New returns an empty Map.
func New() Map { return new(sync.Map) }
