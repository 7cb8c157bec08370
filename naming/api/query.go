package api

import (
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Filter chooses instances of a service. Its zero value is all that may get requests, with
// those whose health is critical.
type Filter struct {
	Area     string   `json:"area,omitempty" doc:"Area. The nearest level from it up to the root that has instances answers. Default: default."`
	Exact    bool     `json:"exact,omitempty" doc:"Only the area itself."`
	Healthy  bool     `json:"healthy,omitempty" doc:"Only passing and warning ones."`
	Tags     []string `json:"tag,omitempty" doc:"Only those with all of these tags."`
	AnyTags  []string `json:"any_tag,omitempty" doc:"Only those with one of these tags."`
	NoTags   []string `json:"no_tag,omitempty" doc:"Only those with none of these tags."`
	Versions string   `json:"versions,omitempty" doc:"Range of versions, such as >=1.2,<2."`
	Zone     string   `json:"zone,omitempty" doc:"Instances of this zone come first, and alone if zone_only is set and there are healthy ones."`
	ZoneOnly bool     `json:"zone_only,omitempty" doc:"Leave other zones out while this one has healthy instances."`
	Where    string   `json:"where,omitempty" doc:"Expression over metadata and members, such as: metadata.shard == \"7\" && weight > 0.5."`
	// Disabled adds those that get no requests: disabled, drained, of weight 0.
	Disabled bool `json:"disabled,omitempty" doc:"With those that get no requests: disabled and drained ones."`
}

// IsZero tells whether it asks for the usual answer, which is kept encoded.
func (f *Filter) IsZero() bool {
	return f.Area == "" && !f.Exact && !f.Healthy && len(f.Tags)+len(f.AnyTags)+len(f.NoTags) == 0 &&
		f.Versions == "" && f.Zone == "" && !f.ZoneOnly && f.Where == "" && !f.Disabled
}

// QueryRequest asks for the instances of a service.
type QueryRequest struct {
	Service string `json:"service" doc:"Service."`
	Filter
	// Subscriber names who asks, for the list of subscribers.
	Subscriber string `json:"subscriber,omitempty" doc:"Name of the program that asks, so that people see who uses a service."`
}

// Instances is the answer: what is registered, as this node knows it.
type Instances struct {
	Service string `json:"service" doc:"Service."`
	Area    string `json:"area" doc:"Area whose instances these are: the one asked for or one above it."`
	// Index never goes back on a node, and equal indexes of two nodes mean equal contents.
	Index     uint64     `json:"index,string" doc:"Changes with the answer. Give it as index with wait to get the next one."`
	Instances []Instance `json:"instances" doc:"In the order of their ids; with a zone, its own first."`
	Protected bool       `json:"protected,omitempty" doc:"Too few instances are healthy, so this is the last good list, for 5 minutes at most: the service's protection threshold."`

	kept, keptBinary []byte // see Keep
}

// WatchRequest follows the instances of a service.
type WatchRequest struct {
	QueryRequest
	// Index is what the caller has: the first answer comes when it differs, at once if it is 0.
	Index uint64 `json:"index,omitempty" in:"query" resume:"true" doc:"Index of the answer that the caller has. 0 answers at once."`
}

// ManyRequest asks for several services at once.
type ManyRequest struct {
	Services []string `json:"services" doc:"1 to 1,000 services."`
	Filter
}

// Many is the answer, in the order of the request.
type Many struct {
	Services []Instances `json:"services" doc:"The answer for each service. One that is not known has no instances."`
}

// ListRequest asks for services in the order of their names.
type ListRequest struct {
	operation.Page
	Area   string `json:"area,omitempty" doc:"Only services with instances in this area. Default: all areas."`
	Prefix string `json:"prefix,omitempty" doc:"Only names that begin so."`
	Search string `json:"search,omitempty" doc:"Only names that have this in them."`
	Tag    string `json:"tag,omitempty" doc:"Only services that have instances with this tag."`
}

// ServiceList is one page.
type ServiceList struct {
	Services []Service `json:"services" doc:"Services in the order of their names and areas."`
	Index    uint64    `json:"index,string" doc:"Changes when a service comes, goes, or changes its tags. Give it as index with wait to wait for that."`
	operation.Next
}

// WatchListRequest follows the list of all services.
type WatchListRequest struct {
	Area string `json:"area,omitempty" doc:"Only services with instances in this area. Default: all areas."`
	// Index is what the caller has: the first answer comes when it differs, at once if it is 0.
	Index uint64 `json:"index,omitempty" in:"query" resume:"true" doc:"Index of the list that the caller has. 0 answers at once."`
}

// Service is one service in one area.
type Service struct {
	Name      string   `json:"name" doc:"Name."`
	Area      string   `json:"area" doc:"Area."`
	Instances int      `json:"instances" doc:"How many instances it has."`
	Healthy   int      `json:"healthy" doc:"How many of them are passing or warning."`
	Tags      []string `json:"tags,omitempty" doc:"Tags of its instances."`
	ServiceSpec
}

// ServiceSpec is what people say of a service. It is replicated, and there without instances too.
type ServiceSpec struct {
	Protect     float64 `json:"protect,omitempty" minimum:"0" maximum:"1" doc:"Protection threshold: while a smaller part of the instances is healthy, callers get the last good list, for 5 minutes at most. Default 0, off."`
	Balance     string  `json:"balance,omitempty" enum:"weighted,round_robin,least_busy,hash" doc:"Hint for clients that balance. Default weighted."`
	Check       *Check  `json:"check,omitempty" doc:"Check of instances that bring none."`
	Owner       string  `json:"owner,omitempty" doc:"Who looks after it."`
	Description string  `json:"description,omitempty" doc:"Free text of up to 256 bytes."`
}

// SetServiceRequest defines a service.
type SetServiceRequest struct {
	Service string `json:"service" doc:"Service."`
	Area    string `json:"area,omitempty" in:"query" doc:"Area. Default: default."`
	ServiceSpec
}

// Defined is a definition after a change.
type Defined struct {
	Name string `json:"name" doc:"Service."`
	Area string `json:"area" doc:"Area."`
	ServiceSpec
	Revision uint64 `json:"revision" doc:"Store revision of the last change."`
}

// DeleteServiceRequest drops a definition.
type DeleteServiceRequest struct {
	Service string `json:"service" doc:"Service."`
	Area    string `json:"area,omitempty" doc:"Area. Default: default."`
}

// EditSpec is what an operator decides. What is left out stays as the instance says it.
type EditSpec struct {
	Weight   *float64          `json:"weight,omitempty" minimum:"0" maximum:"10000" doc:"Weight."`
	Offline  *bool             `json:"offline,omitempty" doc:"It gets no requests."`
	Drain    *bool             `json:"drain,omitempty" doc:"It gets no new requests, and finishes what it has."`
	Priority *int              `json:"priority,omitempty" doc:"Only the instances of the lowest number that has healthy ones get requests. Default 0."`
	Metadata map[string]string `json:"metadata,omitempty" doc:"Names to set; an empty value takes the name away."`
}

// Edit is an operator's decision about an instance, or about an address and port.
type Edit struct {
	Service string `json:"service" doc:"Service."`
	Area    string `json:"area" doc:"Area."`
	ID      string `json:"id" doc:"Instance, or address:port."`
	EditSpec
	Reason   string    `json:"reason,omitempty" doc:"Why."`
	Actor    string    `json:"actor,omitempty" doc:"Who decided it, as door:name."`
	Updated  time.Time `json:"updated,omitzero" doc:"When."`
	Revision uint64    `json:"revision,omitempty" doc:"Store revision of the decision."`
}

// EditRequest decides about an instance. Decisions that match nothing for 7 days go.
type EditRequest struct {
	Service string `json:"service" doc:"Service."`
	Area    string `json:"area,omitempty" in:"query" doc:"Area. Default: default."`
	ID      string `json:"id" doc:"Instance; or address:port, for ids that change with each start."`
	EditSpec
	Reason string `json:"reason,omitempty" doc:"Why, for other operators."`
}

// UneditRequest takes a decision back.
type UneditRequest struct {
	Service string `json:"service" doc:"Service."`
	Area    string `json:"area,omitempty" doc:"Area. Default: default."`
	ID      string `json:"id" doc:"Instance or address:port that was decided about."`
}

// HistoryRequest asks for changes of status, the newest first.
type HistoryRequest struct {
	Service string `json:"service" doc:"Service."`
	Area    string `json:"area,omitempty" doc:"Area. Default: default."`
	ID      string `json:"id,omitempty" doc:"Only this instance."`
}

// History is what this node saw last: up to 100 changes of a service, of those that it keeps (naming.history).
type History struct {
	Changes []StatusChange `json:"changes" doc:"The newest first."`
}

// StatusChange is one change of an instance.
type StatusChange struct {
	ID     string    `json:"id" doc:"Instance."`
	Time   time.Time `json:"time" doc:"When this node saw it."`
	Status string    `json:"status" enum:"passing,warning,critical,registered,deregistered,removed" doc:"What it became."`
	Reason string    `json:"reason,omitempty" doc:"Why."`
}

// SubscribersRequest asks who uses a service, or what a program uses.
type SubscribersRequest struct {
	operation.Page
	Service    string `json:"service,omitempty" doc:"Only of this service."`
	Subscriber string `json:"subscriber,omitempty" doc:"Only of this program."`
}

// Subscribers is the answer: who has asked in the last 10 minutes or follows now, over all nodes.
type Subscribers struct {
	Subscribers []Subscriber `json:"subscribers" doc:"In the order of services and names."`
	operation.Next
}

// Subscriber is a program that uses a service.
type Subscriber struct {
	Service string    `json:"service" doc:"Service that it asks for."`
	Name    string    `json:"name" doc:"Its name, else its address."`
	Address string    `json:"address,omitempty" doc:"Where it is."`
	Door    string    `json:"door" doc:"How it asks: rest, native, dns, consul."`
	Watches int       `json:"watches" doc:"How many streams and long polls it has open."`
	Last    time.Time `json:"last" doc:"Last time that it asked."`
	Node    string    `json:"node" doc:"Node that it asks."`
}

// CheckVersions refuses what is no range of versions.
func CheckVersions(field, text string) error {
	_, err := ParseVersions(field, text)
	return err
}

// Versions is a range: all of its bounds hold.
type Versions []bound

type bound struct {
	op      string
	version string
}

// ParseVersions reads a range such as ">=1.2,<2"; a version without a sign is that one and its
// patches. "" is every version.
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
			return nil, errs.Invalid(field, text, `bounds such as >=1.2,<2`)
		}

		out = append(out, bound{op, version})
	}
	return out, nil
}

// Contains tells whether a version is in the range. An instance without a version is in none but the
// empty one.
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

// CompareVersions orders versions as semver does: numbers by value, and 1.0-rc before 1.0. Missing
// parts are 0.
func CompareVersions(a, b string) int {
	a, preA, _ := strings.Cut(cutBuild(a), "-")
	b, preB, _ := strings.Cut(cutBuild(b), "-")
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

func cutBuild(v string) string {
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

// comparePart orders numbers by value and before words; nothing is 0.
func comparePart(x, y string) int {
	nx, errX := strconv.ParseUint(max(x, "0"), 10, 64)
	ny, errY := strconv.ParseUint(max(y, "0"), 10, 64)
	switch {
	case errX == nil && errY == nil:
		if nx == ny {
			return 0
		}
		if nx < ny {
			return -1
		}
		return 1
	case errX == nil:
		return -1
	case errY == nil:
		return 1
	}
	return strings.Compare(x, y)
}
