package server

import (
	"cmp"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync"

	"nekoq/services/alerts"
	"nekoq/services/console"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/services/reseal"
)

// catalog collects what the components contribute as they start. They start concurrently, so it is complete only
// for a reader that depends on all services, as the listeners do.
type catalog struct {
	mu        sync.Mutex
	entries   []*running // append-only
	instances byType
	listeners map[string]runningListener
}

func (c *catalog) add(r running) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = append(c.entries, &r)
	c.instances.put(r.instance)
}

func (c *catalog) addListener(name string, l runningListener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners[name] = l
	c.instances.put(l)
}

// all returns the contributions so far. The caller must not modify them.
func (c *catalog) all() []*running {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries
}

// listener returns a service's listener, or nil if it has not started.
func (c *catalog) listener(name string) runningListener {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.listeners[name]
}

// addr returns the address of a service's listener, or nil if it has no open port.
func (c *catalog) addr(name string) net.Addr {
	if l := c.listener(name); l != nil {
		return l.Addr()
	}
	return nil
}

// operations returns all operations. They are sorted so that the OpenAPI document does not depend on the order
// in which the services started.
func (c *catalog) operations() []*operation.Operation {
	all := collect(c, func(r *running) []*operation.Operation { return r.operations })
	slices.SortFunc(all, func(x, y *operation.Operation) int { return cmp.Compare(x.Method, y.Method) })
	return all
}

func (c *catalog) forms() []httpapi.Form {
	return collect(c, func(r *running) []httpapi.Form { return r.forms })
}

func (c *catalog) stepForms() []httpapi.Form {
	return collect(c, func(r *running) []httpapi.Form { return r.stepForms })
}

func (c *catalog) searchFinders() []console.Finder {
	return collect(c, func(r *running) []console.Finder { return r.searchFinders })
}

func (c *catalog) watchSubjects() []console.Subject {
	return collect(c, func(r *running) []console.Subject { return r.watchSubjects })
}

func (c *catalog) attentionRules() []console.Rule {
	return collect(c, func(r *running) []console.Rule { return r.attentionRules })
}

func (c *catalog) alertConditions() []alerts.Condition {
	return collect(c, func(r *running) []alerts.Condition { return r.alertConditions })
}

func (c *catalog) resealSources() []reseal.Source {
	return collect(c, func(r *running) []reseal.Source { return r.reseal })
}

// collect concatenates one field of all contributions.
func collect[T any](c *catalog, field func(*running) []T) (all []T) {
	for _, r := range c.all() {
		all = append(all, field(r)...)
	}
	return all
}

// instance returns the service or listener of type T, or nil if it is disabled or has not started.
func instance[T any](n *node) T {
	n.catalog.mu.Lock()
	defer n.catalog.mu.Unlock()
	v, _ := n.catalog.instances[reflect.TypeFor[T]()].(T)
	return v
}

// byType holds at most one value of each type.
type byType map[reflect.Type]any

func (m byType) put(v any) {
	if v != nil {
		m[reflect.TypeOf(v)] = v
	}
}

// mustGet returns the value of type T that an earlier service has registered.
func mustGet[T any](m byType) T {
	v, ok := m[reflect.TypeFor[T]()].(T)
	if !ok {
		panic(fmt.Sprintf("server: %s is not registered yet: list its service earlier", reflect.TypeFor[T]()))
	}
	return v
}
