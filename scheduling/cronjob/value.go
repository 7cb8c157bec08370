package cronjob

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/config/format"
)

// manifest is the state of one object while it is converted.
type manifest struct {
	used  map[*format.Node]bool // true: the whole subtree was consumed; false: only visited
	notes []string
	err   error // the first error
}

// value is a field of a manifest. Reading it marks it as used, so that the remaining fields can be
// reported as not imported. Its accessors record errors in the manifest instead of returning them.
type value struct {
	*manifest
	node *format.Node // nil if the field is absent
	path string
}

func (v value) isSet() bool { return v.node != nil && v.node.Kind != format.Null }

func (v value) markVisited() {
	if _, seen := v.used[v.node]; !seen {
		v.used[v.node] = false
	}
}

func (v value) get(name string) value {
	v.markVisited()
	return value{v.manifest, v.node.Get(name), strings.TrimPrefix(v.path+"."+name, ".")}
}

func (v value) items() (items []value) {
	if !v.isSet() {
		return nil
	}
	v.markVisited()
	if v.node.Kind != format.List {
		v.reject("want a list")
	}
	for i, item := range v.node.Items {
		items = append(items, value{v.manifest, item, fmt.Sprintf("%s[%d]", v.path, i)})
	}
	return items
}

// ignore marks the named fields as used without reading them.
func (v value) ignore(names ...string) {
	for _, name := range names {
		v.used[v.node.Get(name)] = true
	}
}

func (v value) text() string {
	if !v.isSet() {
		return ""
	}
	v.used[v.node] = true
	if v.node.Kind != format.Scalar {
		v.reject("want a single value")
	}
	return v.node.Text
}

func (v value) boolean() bool {
	switch strings.ToLower(v.text()) {
	case "true", "yes", "on": // Kubernetes reads YAML 1.1
		return true
	case "false", "no", "off", "":
	default:
		v.rejectValue("true or false")
	}
	return false
}

// number returns the value as a non-negative integer, or fallback if it is not set. A value above limit
// is capped, with a note.
func (v value) number(fallback, limit int) int {
	if !v.isSet() {
		return fallback
	}
	n, err := strconv.Atoi(v.text())
	if err != nil || n < 0 {
		v.rejectValue("a whole number from 0")
	}
	if n > limit {
		v.note(fmt.Sprintf("%s is lowered to the limit of %d", v.path, limit))
	}
	return min(n, limit)
}

func (v value) seconds() operation.Duration {
	const tenYears = 10 * 365 * 24 * 60 * 60
	return operation.Duration(time.Duration(v.number(0, tenYears)) * time.Second)
}

func (v value) rejectValue(want string) {
	v.reject(fmt.Sprintf("%q is not valid: want %s", v.text(), want))
}

// reject records an error for this field, unless the manifest already has one.
func (v value) reject(problem string) {
	if v.err != nil {
		return
	}
	where := v.path
	if v.node != nil {
		where += fmt.Sprintf(" in line %d", v.node.Line)
	}
	v.err = errs.New(errs.InvalidArgument, "%s: %s", where, problem)
}

func (m *manifest) note(text string) { m.notes = append(m.notes, text) }

// unused returns the paths of the fields that have a value and were not read.
func (v value) unused() (paths []string) {
	consumed, visited := v.used[v.node]
	switch {
	case consumed || !v.isSet():
		return nil
	case v.node.Kind == format.Scalar, !visited && len(v.node.Fields)+len(v.node.Items) > 0:
		return []string{v.path}
	case v.node.Kind == format.List:
		for _, item := range v.items() {
			paths = append(paths, item.unused()...)
		}
	}
	for _, f := range v.node.Fields {
		paths = append(paths, value{v.manifest, f.Value, strings.TrimPrefix(v.path+"."+f.Name, ".")}.unused()...)
	}
	return paths
}
