package consul

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"nekoq/naming/api"
)

// The JSON types of responses, with Consul's field names, which filters also use. Lists and maps are
// never null, because some clients iterate over them without checking.

type node struct {
	ID              string
	Node            string
	Address         string
	Datacenter      string
	TaggedAddresses map[string]string
	Meta            map[string]string
	Locality        *locality `json:",omitempty"`
	PeerName        string    `json:",omitempty"`
	CreateIndex     uint64
	ModifyIndex     uint64

	stamp stamp `bexpr:"-"` // of an external node
}

type serviceAddress struct {
	Address string
	Port    int
}

type servicePort struct {
	Name    string
	Port    int
	Default bool
}

type weights struct{ Passing, Warning int }

type locality struct{ Region, Zone string }

// proxy and connect are always empty, because there is no service mesh. They exist because clients and
// filters refer to their fields.
type proxy struct {
	DestinationServiceName, DestinationServiceID string `json:",omitempty"`
	LocalServiceAddress, LocalServiceSocketPath  string `json:",omitempty"`
	LocalServicePort                             int    `json:",omitempty"`
	Mode                                         string `json:",omitempty"`

	Upstreams        []upstream                         `json:",omitempty"`
	TransparentProxy struct{ OutboundListenerPort int } `json:",omitzero"`
	MeshGateway      meshGateway
	Expose           struct{}
}

type upstream struct {
	DestinationType, DestinationNamespace, DestinationPartition, DestinationPeer, DestinationName string

	Datacenter, LocalBindAddress string
	LocalBindPort                int
	MeshGateway                  meshGateway
}

type meshGateway struct {
	Mode string `json:",omitempty"`
}

type connect struct {
	Native bool `json:",omitempty"`
}

type service struct {
	Kind              string `json:",omitempty"`
	ID                string
	Service           string
	Tags              []string
	Meta              map[string]string
	Port              int
	Ports             []servicePort `json:",omitempty" bexpr:"-"`
	Address           string
	TaggedAddresses   map[string]serviceAddress
	Weights           weights
	EnableTagOverride bool
	Locality          *locality `json:",omitempty"`
	Proxy             *proxy    `json:",omitempty"`
	Connect           *connect  `json:",omitempty"`
	SocketPath        string    `json:",omitempty"`
	PeerName          string    `json:",omitempty"`
	CreateIndex       uint64
	ModifyIndex       uint64
	Datacenter        string `json:",omitempty"`
	ContentHash       string `json:",omitempty" bexpr:"-"`
}

type check struct {
	Node        string
	CheckID     string
	Name        string
	Status      string
	Notes       string
	Output      string
	ServiceID   string
	ServiceName string
	ServiceTags []string
	Type        string
	Definition  checkDetails `bexpr:"-"`
	CreateIndex uint64
	ModifyIndex uint64
}

// checkDetails is the definition of a check. For an external check it is kept for the program that runs it.
type checkDetails struct {
	Interval, Timeout, TTL, DeregisterCriticalServiceAfter durationText `json:",omitempty"`

	HTTP, TCP, UDP, GRPC, OSService string              `json:",omitempty"`
	Method, Body, TLSServerName     string              `json:",omitempty"`
	Header                          map[string][]string `json:",omitempty"`

	TLSSkipVerify, TCPUseTLS, GRPCUseTLS, DisableRedirects bool `json:",omitempty"`
}

// entry is a service instance in the form of the health routes.
type entry struct {
	Node    *node
	Service *service
	Checks  []check

	nodeSource int // see sourceOfNode
}

// serviceChecks returns the checks of the service, without the node-level checks.
func (e *entry) serviceChecks() []check {
	return slices.DeleteFunc(slices.Clone(e.Checks), func(c check) bool { return c.ServiceID == "" })
}

// agentChecks returns the checks that the agent routes list: all except serfHealth.
func (e *entry) agentChecks() []check {
	return slices.DeleteFunc(slices.Clone(e.Checks), func(c check) bool { return c.CheckID == serfHealth.CheckID && c.ServiceID == "" })
}

// isNode reports whether the entry stands for an external node, and not for a service.
func (e *entry) isNode() bool { return e.Service.Service == nodeService }

// catalogService is a service instance in the form of the catalog routes.
type catalogService struct {
	ID                       string
	Node                     string
	Address                  string
	Datacenter               string
	TaggedAddresses          map[string]string
	NodeMeta                 map[string]string
	ServiceKind              string
	ServiceID                string
	ServiceName              string
	ServiceAddress           string
	ServiceTaggedAddresses   map[string]serviceAddress
	ServiceTags              []string
	ServiceMeta              map[string]string
	ServicePort              int
	ServicePorts             []servicePort `json:",omitempty" bexpr:"-"`
	ServiceWeights           weights
	ServiceEnableTagOverride bool
	ServiceLocality          *locality `json:",omitempty"`
	ServiceSocketPath        string    `json:",omitempty"`
	ServiceProxy             proxy
	ServiceConnect           connect
	PeerName                 string `json:",omitempty"`
	CreateIndex              uint64
	ModifyIndex              uint64
}

func toCatalogService(e *entry) catalogService {
	n, s := e.Node, e.Service
	return catalogService{
		ID: n.ID, Node: n.Node, Address: n.Address, Datacenter: n.Datacenter, TaggedAddresses: n.TaggedAddresses, NodeMeta: n.Meta,
		ServiceID: s.ID, ServiceName: s.Service, ServiceAddress: s.Address, ServiceTaggedAddresses: s.TaggedAddresses, ServiceTags: s.Tags,
		ServiceMeta: s.Meta, ServicePort: s.Port, ServicePorts: s.Ports, ServiceWeights: s.Weights, ServiceEnableTagOverride: s.EnableTagOverride,
		ServiceLocality: s.Locality, CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
	}
}

// consulData holds the parts of a Consul registration for which discovery has no fields. It is stored as
// JSON in the instance's Data.
type consulData struct {
	ID       string                    `json:"id"`
	Agent    string                    `json:"agent"`
	Host     string                    `json:"host,omitempty"`    // the agent's address
	Address  string                    `json:"address,omitempty"` // as registered, so it may be empty
	Tagged   map[string]serviceAddress `json:"tagged,omitempty"`
	Weights  *weights                  `json:"weights,omitempty"`
	Override bool                      `json:"override,omitempty"`
	Locality *locality                 `json:"locality,omitempty"`
	Default  string                    `json:"default,omitempty"` // the name of the default port
	Checks   map[string]checkMeta      `json:"checks,omitempty"`  // by check ID
	Stamp    stamp                     `json:"stamp,omitzero"`

	NodeMeta map[string]string `json:"node_meta,omitempty"`
	External *externalData     `json:"external,omitempty"` // nil if the node is an agent
	Imported bool              `json:"imported,omitempty"` // see IsImported
}

type checkMeta struct {
	Name        string `json:"name"`
	Notes       string `json:"notes,omitempty"`
	MaxOutput   int    `json:"max_output,omitempty"`
	Placeholder bool   `json:"placeholder,omitempty"` // see placeholderTTL
	Stamp       stamp  `json:"stamp,omitzero"`
}

// weight returns the instance's weight in discovery, or nil for the default.
func (c *consulData) weight() *float64 {
	if c.Weights == nil {
		return nil
	}
	return new(float64(min(c.Weights.Passing, api.MaxWeight)))
}

type dataEnvelope struct {
	Consul *consulData `json:"consul"`
}

func (c *consulData) encode() string {
	b, _ := json.Marshal(dataEnvelope{c}) // cannot fail for these field types
	return string(b)
}

// decodeConsulData decodes an instance's Data. It returns nil if the instance was not registered through
// the Consul API. Whoever may write the service can set Data, so it counts only for the instance itself.
func decodeConsulData(in *api.Instance) *consulData {
	if !strings.HasPrefix(in.Data, `{"consul":`) {
		return nil
	}
	var d dataEnvelope
	if json.Unmarshal([]byte(in.Data), &d) != nil || d.Consul == nil || !d.Consul.describes(in) {
		return nil
	}
	return d.Consul
}

// describes reports whether the service ID and the node are those that the instance's ID consists of.
func (c *consulData) describes(in *api.Instance) bool {
	switch {
	case c.External == nil:
		return in.ID == agent{name: c.Agent}.instanceID(c.ID)
	case strings.Contains(c.Agent, "@"):
		return false
	case in.Service == nodeService:
		return c.ID == "" && in.ID == strings.ToLower(c.Agent)
	}
	return c.ID != "" && in.ID == c.ID+"@"+strings.ToLower(c.Agent)
}

func notNil[V any](m map[string]V) map[string]V {
	if m == nil {
		return map[string]V{}
	}
	return m
}

func cloneNotNil[V any](m map[string]V) map[string]V { return notNil(maps.Clone(m)) }
