package consul

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"nekoq/naming/api"
)

// What travels, with the names that Consul's clients know. Lists and maps are never null: some
// clients go through them without looking. Filters use the same names.

type node struct {
	ID              string
	Node            string
	Address         string
	Datacenter      string
	TaggedAddresses map[string]string
	Meta            map[string]string
	PeerName        string `json:",omitempty"`
	CreateIndex     uint64
	ModifyIndex     uint64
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

// proxy and connect are always empty, since there is no service mesh. Clients and filters name their fields.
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
	Definition  definition `bexpr:"-"`
	CreateIndex uint64
	ModifyIndex uint64
}

type definition struct {
	Interval, Timeout string `json:",omitempty"`
	HTTP              string `json:",omitempty"`
	TCP               string `json:",omitempty"`
	GRPC              string `json:",omitempty"`
}

// entry is an instance of a service, as the health routes tell it.
type entry struct {
	Node    *node
	Service *service
	Checks  []check
}

// serviceChecks returns the checks of the service, without those of its machine.
func (e *entry) serviceChecks() []check {
	return slices.DeleteFunc(slices.Clone(e.Checks), func(c check) bool { return c.ServiceID == "" })
}

// agentChecks returns the checks that an agent has itself: all but serfHealth, which is the first.
func (e *entry) agentChecks() []check { return e.Checks[1:] }

// catalogService is the same, as the catalogue tells it.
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

func flatten(e *entry) catalogService {
	n, s := e.Node, e.Service
	return catalogService{
		ID: n.ID, Node: n.Node, Address: n.Address, Datacenter: n.Datacenter, TaggedAddresses: n.TaggedAddresses, NodeMeta: n.Meta,
		ServiceID: s.ID, ServiceName: s.Service, ServiceAddress: s.Address, ServiceTaggedAddresses: s.TaggedAddresses, ServiceTags: s.Tags,
		ServiceMeta: s.Meta, ServicePort: s.Port, ServicePorts: s.Ports, ServiceWeights: s.Weights, ServiceEnableTagOverride: s.EnableTagOverride,
		ServiceLocality: s.Locality, CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
	}
}

// own is what Consul's clients say of an instance and discovery has no words for. It travels as
// the data of the instance.
type own struct {
	ID       string                    `json:"id"`
	Agent    string                    `json:"agent"`
	Host     string                    `json:"host,omitempty"`    // address of the agent
	Address  string                    `json:"address,omitempty"` // as it was given
	Tagged   map[string]serviceAddress `json:"tagged,omitempty"`
	Weights  *weights                  `json:"weights,omitempty"`
	Override bool                      `json:"override,omitempty"`
	Locality *locality                 `json:"locality,omitempty"`
	Default  string                    `json:"default,omitempty"` // name of the default port
	Checks   map[string]ownCheck       `json:"checks,omitempty"`  // by id
}

type ownCheck struct {
	Name      string `json:"name"`
	Notes     string `json:"notes,omitempty"`
	MaxOutput int    `json:"max_output,omitempty"`
}

// weight returns the weight of the instance in discovery, nil for the default.
func (o *own) weight() *float64 {
	if o.Weights == nil {
		return nil
	}
	return new(float64(min(o.Weights.Passing, api.MaxWeight)))
}

type ownData struct {
	Consul *own `json:"consul"`
}

func (o *own) encode() string {
	b, _ := json.Marshal(ownData{o}) // of texts and numbers
	return string(b)
}

// readOwn gives what an instance says that Consul's clients registered, nil for others.
func readOwn(data string) *own {
	if !strings.HasPrefix(data, `{"consul":`) {
		return nil
	}
	var d ownData
	if json.Unmarshal([]byte(data), &d) != nil {
		return nil
	}
	return d.Consul
}

func notNil[V any](m map[string]V) map[string]V {
	if m == nil {
		return map[string]V{}
	}
	return m
}

func cloned[V any](m map[string]V) map[string]V { return notNil(maps.Clone(m)) }
