package consul

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
)

// param is a query parameter that a route accepts. A request with an undeclared parameter is rejected.
type param struct {
	name       string
	check      func(name, value string) error // nil accepts every value
	repeatable bool
}

// commonParams are accepted on every route, because a client that is configured with them adds them to all requests.
var commonParams = []param{
	{name: "dc"},
	{name: "datacenter"},
	{name: "token"},
	{name: "pretty"},
	{name: "wait", check: checkDuration},
	{name: "ns", check: checkDefaultTenant},
	{name: "partition", check: checkDefaultTenant},
	{name: "peer", check: checkDefaultTenant},
	{name: "sameness-group", check: checkDefaultTenant},
	{name: "sg", check: checkDefaultTenant},
}

// readParams are accepted on every GET route. There is no agent cache, so "cached" and Cache-Control need
// no handling.
var readParams = []param{
	{name: "index", check: checkIndex},
	{name: "stale"},
	{name: "max_stale", check: checkDuration},
	{name: "consistent"},
	{name: "cached"},
}

var (
	filterParam   = param{name: "filter"}
	nearParam     = param{name: "near"}
	tagParam      = param{name: "tag", repeatable: true}
	nodeMetaParam = param{name: "node-meta", repeatable: true}
	// There is no central configuration, so merging it changes nothing.
	mergeParam = param{name: "merge-central-config"}

	formatParams      = []param{{name: "format", check: checkOneOf("", "json", "text")}}
	maintenanceParams = []param{{name: "enable", check: checkBool}, {name: "reason"}}
	noteParams        = []param{{name: "note"}}
	casParam          = param{name: "cas", check: checkNumber}
)

// maxRepeats is how often one query parameter may be given.
const maxRepeats = 256

// checkParams validates the query and the headers of a request against its route, and sets its area.
func (s *Door) checkParams(r *request, rt *route) error {
	if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
		return errs.New(errs.InvalidArgument, "the query cannot be decoded: %.200v; percent-encode its values", err)
	}

	known := slices.Concat(rt.params, commonParams)
	if rt.method == get {
		known = append(known, readParams...)
	}
	for _, name := range slices.Sorted(maps.Keys(r.query)) {
		i := slices.IndexFunc(known, func(p param) bool { return p.name == name })
		if i < 0 {
			return unknownParam(name, rt, known)
		}
		if err := known[i].validate(r.query[name]); err != nil {
			return err
		}
	}

	for _, name := range []string{"X-Consul-Namespace", "X-Consul-Partition"} {
		if err := checkDefaultTenant(name, r.Header.Get(name)); err != nil {
			return err
		}
	}
	for _, name := range []string{"stale", "cached", "max_stale"} {
		if r.has("consistent") && r.has(name) {
			return errs.New(errs.InvalidArgument, "Cannot specify ?%s with ?consistent, conflicting semantics.", name)
		}
	}

	return s.selectArea(r, cmp.Or(r.get("dc"), r.get("datacenter")))
}

// selectArea sets the area of a request from the name of a datacenter, which is empty for the default.
func (s *Door) selectArea(r *request, dc string) error {
	r.area = ""
	if dc != "" && dc != s.cfg.Datacenter && dc != defaultArea {
		if s.deps.HasArea != nil && !s.deps.HasArea(dc) {
			return errs.New(errs.Unavailable,
				"No path to datacenter: dc=%.200q is neither %s nor an area; create the area, or omit dc", dc, s.cfg.Datacenter)
		}
		r.area = dc
	}
	return nil
}

func (p *param) validate(values []string) error {
	if len(values) > maxRepeats {
		return errs.New(errs.TooLarge, "%s: the parameter is given %d times; the limit is %d", p.name, len(values), maxRepeats)
	}
	if !p.repeatable && slices.ContainsFunc(values, func(v string) bool { return v != values[0] }) {
		return errs.Invalid(p.name, strings.Join(values, ", "), "one value")
	}
	if p.check == nil {
		return nil
	}
	return p.check(p.name, values[0])
}

func unknownParam(name string, rt *route, known []param) error {
	names := make([]string, len(known))
	for i := range known {
		names[i] = known[i].name
	}
	return errs.New(errs.InvalidArgument, "%.100q is not a parameter of %s /v1/%s; its parameters are %s",
		name, rt.method, rt.path, strings.Join(names, ", "))
}

// checkDefaultTenant accepts only the default namespace or partition, because there is no other. The
// wildcard also selects it.
func checkDefaultTenant(name, value string) error {
	if value == "" || value == "*" || strings.EqualFold(value, "default") {
		return nil
	}
	return errs.New(errs.Unimplemented, "%s=%.200s: namespaces, partitions and peers are not supported; use areas, as dc=AREA", name, value)
}

func checkDuration(name, value string) error {
	if d, err := time.ParseDuration(value); value != "" && (err != nil || d < 0) {
		return errs.Invalid(name, value, "a duration with a unit, such as 30s")
	}
	return nil
}

func checkNumber(name, value string) error {
	if _, err := strconv.ParseUint(value, 10, 64); err != nil {
		return errs.Invalid(name, value, "a number from 0 to 2^64-1")
	}
	return nil
}

// checkIndex accepts an empty index too, which counts as 0.
func checkIndex(name, value string) error {
	if value == "" {
		return nil
	}
	return checkNumber(name, value)
}

func checkBool(name, value string) error {
	if _, err := strconv.ParseBool(value); err != nil {
		return errs.Invalid(name, value, "true or false")
	}
	return nil
}

// checkFlag is checkBool for a parameter that is true when given without a value.
func checkFlag(name, value string) error { return checkBool(name, cmp.Or(value, "true")) }

func checkOneOf(allowed ...string) func(name, value string) error {
	return func(name, value string) error {
		if !slices.Contains(allowed, value) {
			return errs.Invalid(name, value, "one of "+strings.TrimPrefix(strings.Join(allowed, ", "), ", "))
		}
		return nil
	}
}

// has reports whether a parameter is present, with or without a value.
func (r *request) has(name string) bool { return r.query.Has(name) }

func (r *request) get(name string) string { return r.query.Get(name) }

// number, duration and flag return parameters that checkParams has validated, or the zero value if they are absent.
func (r *request) number(name string) uint64 {
	n, _ := strconv.ParseUint(r.get(name), 10, 64)
	return n
}

func (r *request) duration(name string) time.Duration {
	d, _ := time.ParseDuration(r.get(name))
	return d
}

func (r *request) flag(name string) bool {
	on, _ := strconv.ParseBool(cmp.Or(r.get(name), "true"))
	return on && r.has(name)
}
