package api

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Filter selects instances of a service. The zero value selects all instances that are enabled for
// requests, including those whose status is critical.
type Filter struct {
	Area     string   `json:"area,omitempty" maxBytes:"128" doc:"Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default."`
	Exact    bool     `json:"exact,omitempty" doc:"Search only the given area, not its ancestors."`
	Healthy  bool     `json:"healthy,omitempty" doc:"Return only instances whose status is passing or warning."`
	Tags     []string `json:"tag,omitempty" maxCount:"256" maxBytes:"1024" doc:"Return only instances with all of these tags."`
	AnyTags  []string `json:"any_tag,omitempty" maxCount:"256" maxBytes:"1024" doc:"Return only instances with at least one of these tags."`
	NoTags   []string `json:"no_tag,omitempty" maxCount:"256" maxBytes:"1024" doc:"Return only instances with none of these tags."`
	Versions string   `json:"versions,omitempty" maxBytes:"1024" doc:"Return only instances in this version range, such as >=1.2,<2."`
	Zone     string   `json:"zone,omitempty" maxBytes:"1024" doc:"Preferred zone, whose instances are listed first. See also zone_only."`
	ZoneOnly bool     `json:"zone_only,omitempty" doc:"Omit other zones while the preferred zone has healthy instances."`
	Where    string   `json:"where,omitempty" maxBytes:"4096" doc:"Filter expression over metadata and instance fields, such as: metadata.shard == \"7\" && weight > 0.5."`
	// Disabled also includes instances with weight 0.
	Disabled bool `json:"disabled,omitempty" doc:"Include disabled and draining instances, which get no requests."`
}

// IsZero reports whether no field of f is set. The server caches the encoded response for this common case.
func (f *Filter) IsZero() bool {
	return f.Area == "" && !f.Exact && !f.Healthy && len(f.Tags)+len(f.AnyTags)+len(f.NoTags) == 0 &&
		f.Versions == "" && f.Zone == "" && !f.ZoneOnly && f.Where == "" && !f.Disabled
}

// QueryRequest looks up the instances of a service.
type QueryRequest struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name."`
	Filter
	Subscriber string `json:"subscriber,omitempty" maxBytes:"1024" doc:"Name of the calling application, shown in the service's list of subscribers."`
}

// Instances lists the instances of a service, as known to the responding node.
type Instances struct {
	Service string `json:"service" doc:"Service name."`
	Area    string `json:"area" doc:"Area that the instances come from: the requested area or an ancestor."`
	// Index never decreases on a node. If two nodes return the same index, they return the same contents.
	Index     uint64     `json:"index,string" doc:"Changes whenever the result changes. Pass it as index with wait to block until the next change."`
	Instances []Instance `json:"instances" doc:"Instances, sorted by ID; those in the preferred zone come first."`
	Protected bool       `json:"protected,omitempty" doc:"Whether the service is below its protection threshold, so that this is the last good list, served for at most 5 minutes."`

	cachedJSON, cachedBinary []byte // set by Keep
}

// WatchRequest watches the instances of a service.
type WatchRequest struct {
	QueryRequest
	// The first response is sent as soon as the current index differs from Index.
	Index uint64 `json:"index,omitempty" in:"query" resume:"true" doc:"Index of the result that the caller already has. 0 returns immediately."`
}

// ManyRequest looks up the instances of several services.
type ManyRequest struct {
	Services []string `json:"services" maxCount:"1000" maxBytes:"255" doc:"Services to look up, 1 to 1,000."`
	Filter
}

// Many is the response to a [ManyRequest], with the services in request order.
type Many struct {
	Services []Instances `json:"services" doc:"The result for each service. An unknown service has no instances."`
}

// ListRequest lists services, sorted by name.
type ListRequest struct {
	operation.Page
	Area   string `json:"area,omitempty" maxBytes:"128" doc:"Return only services with instances in this area. Default: all areas."`
	Prefix string `json:"prefix,omitempty" maxBytes:"1024" doc:"Return only services whose names start with this prefix."`
	Search string `json:"search,omitempty" maxBytes:"1024" doc:"Return only services whose names contain this text."`
	Tag    string `json:"tag,omitempty" maxBytes:"1024" doc:"Return only services that have instances with this tag."`
}

// ServiceList is a page of services.
type ServiceList struct {
	Services []Service `json:"services" doc:"Services, sorted by name and area."`
	Index    uint64    `json:"index,string" doc:"Changes when a service is added or removed or its tags change. Pass it as index with wait to block until then."`
	operation.Next
}

// WatchListRequest watches the list of services.
type WatchListRequest struct {
	Area string `json:"area,omitempty" maxBytes:"128" doc:"Return only services with instances in this area. Default: all areas."`
	// The first response is sent as soon as the current index differs from Index.
	Index uint64 `json:"index,omitempty" in:"query" resume:"true" doc:"Index of the list that the caller already has. 0 returns immediately."`
}

// Service summarizes a service in one area.
type Service struct {
	Name      string   `json:"name" doc:"Service name."`
	Area      string   `json:"area" doc:"Area of the service."`
	Instances int      `json:"instances" doc:"Number of instances."`
	Healthy   int      `json:"healthy" doc:"Number of instances whose status is passing or warning, and that are not offline."`
	Offline   int      `json:"offline,omitempty" doc:"Number of instances that get no requests, whatever their status: they are disabled or draining, or have the weight 0."`
	Tags      []string `json:"tags,omitempty" doc:"Tags of the service's instances."`
	ServiceSpec
	Revision uint64 `json:"revision,omitempty" doc:"Store revision of the definition, if there is one."`
	// Digest changes with every registration and override of an instance. It is only for listeners.
	Digest uint64 `json:"-"`
}

// ServiceSpec is the optional definition of a service. It is replicated, and exists even while the
// service has no instances.
type ServiceSpec struct {
	Protect     float64 `json:"protect,omitempty" minimum:"0" maximum:"1" doc:"Protection threshold: while the fraction of healthy instances is below it, callers get the last good list, for at most 5 minutes. Default: 0, disabled."`
	Balance     string  `json:"balance,omitempty" enum:"weighted,round_robin,least_busy,hash" doc:"Load-balancing hint for clients. Default: weighted."`
	Check       *Check  `json:"check,omitempty" doc:"Default health check for instances that register without one."`
	Owner       string  `json:"owner,omitempty" maxBytes:"256" doc:"Person or team that owns the service."`
	Description string  `json:"description,omitempty" maxBytes:"256" doc:"Description of the service, up to 256 bytes."`
}

// SetServiceRequest creates or updates the definition of a service.
type SetServiceRequest struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name."`
	Area    string `json:"area,omitempty" in:"query" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	ServiceSpec
	New        bool    `json:"new,omitempty" in:"query" doc:"Fail if the service already has a definition."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the definition is at this revision. 0 requires that there is none."`
}

// Defined is the response to a [SetServiceRequest]: the stored definition.
type Defined struct {
	Name string `json:"name" doc:"Service name."`
	Area string `json:"area" doc:"Area of the service."`
	ServiceSpec
	Revision uint64 `json:"revision" doc:"Store revision of the last change."`
}

// DeleteServiceRequest deletes the definition of a service, but not its instances.
type DeleteServiceRequest struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name."`
	Area    string `json:"area,omitempty" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
}

// EditSpec holds the values of an operator override. Omitted fields keep their registered values.
type EditSpec struct {
	Weight   *float64          `json:"weight,omitempty" minimum:"0" maximum:"10000" doc:"Weight that replaces the registered weight."`
	Offline  *bool             `json:"offline,omitempty" doc:"Take the instance offline, so that it gets no requests."`
	Drain    *bool             `json:"drain,omitempty" doc:"Drain the instance: it gets no new requests and finishes those in progress."`
	Priority *int              `json:"priority,omitempty" doc:"Failover priority: requests go only to the lowest number that has healthy instances. Default: 0."`
	Metadata map[string]string `json:"metadata,omitempty" maxCount:"16384" maxKeyBytes:"1048576" maxBytes:"1048576" maxTotalBytes:"1048576" setting:"naming.max_metadata_bytes" doc:"Metadata keys to set; an empty value removes the key."`
}

// Edit is an operator override for an instance, which is identified by its ID or by its address and port.
type Edit struct {
	Service string `json:"service" doc:"Service name."`
	Area    string `json:"area" doc:"Area of the service."`
	ID      string `json:"id" doc:"Instance ID, or address:port."`
	EditSpec
	Reason   string    `json:"reason,omitempty" doc:"Reason for the override."`
	Actor    string    `json:"actor,omitempty" doc:"Who set the override, as listener:name."`
	Updated  time.Time `json:"updated,omitzero" doc:"When the override was set."`
	Revision uint64    `json:"revision,omitempty" doc:"Store revision of the override."`
}

// EditRequest sets an operator override. An override that matches no instance for 7 days is removed.
type EditRequest struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name."`
	Area    string `json:"area,omitempty" in:"query" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	ID      string `json:"id" maxBytes:"512" doc:"Instance ID, or address:port if the ID changes at every start."`
	EditSpec
	Reason     string  `json:"reason,omitempty" maxBytes:"256" doc:"Reason for the override, shown to other operators."`
	New        bool    `json:"new,omitempty" in:"query" doc:"Fail if the instance already has an override."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the override is at this revision. 0 requires that there is none."`
}

// UneditRequest removes an operator override.
type UneditRequest struct {
	Service    string  `json:"service" maxBytes:"255" doc:"Service name."`
	Area       string  `json:"area,omitempty" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	ID         string  `json:"id" maxBytes:"512" doc:"Instance ID or address:port for which the override was set."`
	IfRevision *uint64 `json:"if_revision,omitempty" doc:"Apply only if the override is at this revision."`
}

// HistoryRequest lists the status changes of a service's instances, newest first.
type HistoryRequest struct {
	Service string `json:"service" maxBytes:"255" doc:"Service name."`
	Area    string `json:"area,omitempty" maxBytes:"128" doc:"Area of the service. Default: the area named default."`
	ID      string `json:"id,omitempty" maxBytes:"255" doc:"Return only the changes of this instance."`
}

// History holds up to 100 recent status changes of a service, as observed by the responding node. The
// setting naming.history limits how many changes a node retains.
type History struct {
	Changes []StatusChange `json:"changes" doc:"Status changes, newest first."`
}

// StatusChange is one change of an instance's status.
type StatusChange struct {
	ID     string    `json:"id" doc:"Instance ID."`
	Time   time.Time `json:"time" doc:"When this node observed the change."`
	Status string    `json:"status" enum:"passing,warning,critical,registered,deregistered,removed" doc:"New status of the instance."`
	Reason string    `json:"reason,omitempty" doc:"Reason for the change."`
}

// SubscribersRequest lists the subscribers of a service, or the services that a subscriber uses.
type SubscribersRequest struct {
	operation.Page
	Service    string `json:"service,omitempty" maxBytes:"255" doc:"Return only subscribers of this service."`
	Subscriber string `json:"subscriber,omitempty" maxBytes:"1024" doc:"Return only the subscriber with this name."`
}

// Subscribers is a page of the subscribers, on all nodes, that are watching a service or have queried it
// in the last 10 minutes.
type Subscribers struct {
	Subscribers []Subscriber `json:"subscribers" doc:"Subscribers, sorted by service and name."`
	operation.Next
}

// Subscriber is an application that queries or watches a service.
type Subscriber struct {
	Service string    `json:"service" doc:"Service that the subscriber queries."`
	Name    string    `json:"name" doc:"Name of the subscriber, or its address if it gave none."`
	Address string    `json:"address,omitempty" doc:"Address of the subscriber."`
	Door    string    `json:"door" doc:"Protocol that the subscriber uses: rest, native, dns or consul."`
	Watches int       `json:"watches" doc:"Number of the subscriber's open streams and long polls."`
	Last    time.Time `json:"last" doc:"Time of the subscriber's last query."`
	Node    string    `json:"node" doc:"Node that the subscriber queries."`
}

// CheckVersions validates a version range. See [ParseVersions] for the syntax.
func CheckVersions(field, text string) error {
	_, err := ParseVersions(field, text)
	return err
}

// Versions is a version range: a list of constraints that must all be met.
type Versions []constraint

type constraint struct {
	op      string
	version string
}

// ParseVersions parses a range such as ">=1.2,<2". A version without an operator also matches as a
// prefix, so "1.2" matches 1.2.3. The empty string matches every version. field names the request field
// in the error.
func ParseVersions(field, text string) (Versions, error) {
	var out Versions
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part == "" && text == "" {
			continue
		}

		version := strings.TrimLeft(part, "<>=!")
		op := part[:len(part)-len(version)]
		version = strings.TrimSpace(version)
		switch op {
		case "", "=", "==", "!=", "<", "<=", ">", ">=":
		default:
			version = ""
		}
		if version == "" {
			return nil, errs.Invalid(field, text, `a version range such as >=1.2,<2`)
		}

		out = append(out, constraint{op, version})
	}
	return out, nil
}

// Contains reports whether version is in the range. An empty version matches only a range without constraints.
func (v Versions) Contains(version string) bool {
	for _, b := range v {
		if version == "" {
			return false
		}

		c := CompareVersions(version, b.version)
		ok := false
		switch b.op {
		case "":
			ok = c == 0 || strings.HasPrefix(strings.TrimPrefix(version, "v"), strings.TrimPrefix(b.version, "v")+".")
		case "=", "==":
			ok = c == 0
		case "!=":
			ok = c != 0
		case "<":
			ok = c < 0
		case "<=":
			ok = c <= 0
		case ">":
			ok = c > 0
		case ">=":
			ok = c >= 0
		}
		if !ok {
			return false
		}
	}
	return true
}

// CompareVersions returns -1, 0 or 1 if a is older than, equal to or newer than b. As in semantic
// versioning, numbers compare by value and 1.0-rc precedes 1.0. Missing parts count as 0.
func CompareVersions(a, b string) int {
	a, preA, _ := strings.Cut(trimVersion(a), "-")
	b, preB, _ := strings.Cut(trimVersion(b), "-")
	if c := compareParts(a, b); c != 0 {
		return c
	}
	switch {
	case preA == preB:
		return 0
	case preA == "":
		return 1
	case preB == "":
		return -1
	}
	return compareParts(preA, preB)
}

// trimVersion removes the "v" prefix and the "+build" suffix.
func trimVersion(v string) string {
	v, _, _ = strings.Cut(strings.TrimPrefix(v, "v"), "+")
	return v
}

func compareParts(a, b string) int {
	for a != "" || b != "" {
		var x, y string
		x, a, _ = strings.Cut(a, ".")
		y, b, _ = strings.Cut(b, ".")
		if c := comparePart(x, y); c != 0 {
			return c
		}
	}
	return 0
}

// comparePart compares two dot-separated parts. Numbers compare by value and precede text. An empty part counts as 0.
func comparePart(x, y string) int {
	nx, errX := strconv.ParseUint(max(x, "0"), 10, 64)
	ny, errY := strconv.ParseUint(max(y, "0"), 10, 64)
	switch {
	case errX == nil && errY == nil:
		return cmp.Compare(nx, ny)
	case errX == nil:
		return -1
	case errY == nil:
		return 1
	}
	return strings.Compare(x, y)
}
