package consul

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// tenancy is the part of a request body that only Consul Enterprise uses.
type tenancy struct{ Namespace, Partition string }

func (t tenancy) validate() error {
	if err := checkDefaultTenant("Namespace", t.Namespace); err != nil {
		return err
	}
	return checkDefaultTenant("Partition", t.Partition)
}

// serviceDefinition is the body of agent/service/register.
type serviceDefinition struct {
	serviceAttributes
	Name   string
	Check  *checkDefinition
	Checks []*checkDefinition
}

// serviceAttributes are the fields of a service that the agent and the catalog accept alike.
type serviceAttributes struct {
	tenancy
	ID                string
	Tags              []string
	Port              int
	Ports             []servicePort
	Address           string
	TaggedAddresses   map[string]serviceAddress
	EnableTagOverride bool
	Meta              map[string]string
	Weights           *weights
	Locality          *locality

	// A request that sets any of these fields is rejected.
	Kind, SocketPath, Token string
	Connect, Proxy          any
}

// maxWeight is Consul's limit for a weight.
const maxWeight = 65535

func (d *serviceDefinition) validate(a agent) error {
	switch id := cmp.Or(d.ID, d.Name); {
	case d.Name == "":
		return errs.New(errs.InvalidArgument, "Missing service name: want Name")
	case strings.EqualFold(d.Name, nodeService):
		return errs.Invalid("Name", d.Name, "another name: this one is reserved for the nodes of the catalog")
	case len(a.instanceID(id)) > 200:
		return errs.Invalid("ID", id, "an ID of at most 200 bytes, including the agent name")
	case isWildcard(d.Address):
		return errs.Invalid("Address", d.Address, "an address that others can reach, or none to use the agent's address")
	case d.Weights != nil && (d.Weights.Passing < 1 || d.Weights.Warning < 0 || max(d.Weights.Passing, d.Weights.Warning) > maxWeight):
		return errs.Invalid("Weights", *d.Weights, "Passing from 1 to 65535 and Warning from 0 to 65535")
	case d.SocketPath != "":
		return unsupportedError("SocketPath is not supported: register an address and a port")
	case d.Token != "":
		return unsupportedError("Token: send the token in the header X-Consul-Token")
	case d.Kind != "" || isSet(d.Connect) || isSet(d.Proxy):
		return unsupportedError("Kind, Connect and Proxy: the service mesh is not supported")
	}
	return d.tenancy.validate()
}

// isSet reports whether decoded JSON contains a non-zero value. Some clients always send zero values.
func isSet(v any) bool {
	switch v := v.(type) {
	case map[string]any:
		for name, field := range v {
			// An empty SidecarService asks for a proxy with default settings.
			if isSet(field) || (field != nil && sameName(name, "SidecarService")) {
				return true
			}
		}
		return false
	case []any:
		return len(v) > 0
	}
	return v != nil && v != "" && v != false && v != 0.0
}

// checks returns the checks of a service, with default IDs and names filled in.
func (d *serviceDefinition) checks() ([]*checkDefinition, error) {
	var list []*checkDefinition
	if d.Check != nil && !d.Check.isEmpty() {
		list = append(list, d.Check)
	}
	list = slices.DeleteFunc(append(list, d.Checks...), func(c *checkDefinition) bool { return c == nil })

	id := cmp.Or(d.ID, d.Name)
	for i, c := range list {
		if c.ServiceID != "" && c.ServiceID != id {
			return nil, errs.Invalid("ServiceID", c.ServiceID, "the ID of the service that is being registered, or none")
		}
		defaultID := "service:" + id
		if len(list) > 1 {
			defaultID += ":" + strconv.Itoa(i+1)
		}
		c.ID, c.Name = cmp.Or(c.CheckID, c.ID, defaultID), cmp.Or(c.Name, "Service '"+d.Name+"' check")
	}
	return list, nil
}

// checkDefinition is a check to register, on its own or with a service. As in Consul, a field that
// belongs to another type of check has no effect.
type checkDefinition struct {
	tenancy
	ID        string
	CheckID   string // the name of the ID field inside a service definition
	ServiceID string
	Name      string
	Notes     string
	Status    string

	TTL                            duration
	HTTP                           string
	Method                         string
	Header                         map[string][]string
	Body                           string
	DisableRedirects               bool
	TLSServerName                  string
	TLSSkipVerify                  bool
	TCP                            string
	TCPUseTLS                      bool
	GRPC                           string
	GRPCUseTLS                     bool
	Interval                       duration
	Timeout                        duration
	SuccessBeforePassing           int
	FailuresBeforeWarning          int
	FailuresBeforeCritical         int
	OutputMaxSize                  int
	DeregisterCriticalServiceAfter duration

	// A request that sets any of these fields is rejected.
	Args, ScriptArgs                       []string
	Script, DockerContainerID, UDP, H2PING string
	AliasNode, AliasService, OSService     string
	Token                                  string
	// These fields are ignored, because they apply only to unsupported check types.
	Shell        string
	H2PingUseTLS bool
}

func (c *checkDefinition) isEmpty() bool {
	var fields any
	b, _ := json.Marshal(c) // cannot fail for these field types
	return json.Unmarshal(b, &fields) == nil && !isSet(fields)
}

// unsupported returns a message about the first unsupported field that is set, or "".
func (c *checkDefinition) unsupported() string {
	switch {
	case len(c.Args)+len(c.ScriptArgs) > 0 || c.Script != "":
		return "Args, ScriptArgs and Script: the server does not run scripts. Run the script next to the service and report its result to a TTL check"
	case c.DockerContainerID != "":
		return "DockerContainerID: use a TTL check"
	case c.UDP != "":
		return "UDP: use a TTL check"
	case c.H2PING != "":
		return "H2PING: use a gRPC or an HTTP check"
	case c.AliasNode != "" || c.AliasService != "":
		return "AliasNode and AliasService: give the service its own check"
	case c.OSService != "":
		return "OSService: use a TTL check"
	case c.Token != "":
		return "Token: send the token in the header X-Consul-Token"
	}
	return ""
}

func (c *checkDefinition) validate() error {
	if reason := c.unsupported(); reason != "" {
		return unsupportedError(reason)
	}

	target, reason := cmp.Or(c.HTTP, c.TCP, c.GRPC), ""
	switch {
	case target != c.HTTP+c.TCP+c.GRPC:
		reason = "only one of HTTP, TCP and GRPC can be specified; register a check for each"
	case c.Interval > 0 && c.TTL > 0:
		reason = "Interval and TTL cannot both be specified"
	case target != "" && c.Interval <= 0:
		reason = "Interval must be > 0 for HTTP, TCP and GRPC checks"
	case target == "" && c.TTL <= 0:
		reason = "TTL must be > 0 for TTL checks; other checks need HTTP, TCP or GRPC"
	case c.OutputMaxSize < 0:
		reason = "OutputMaxSize must be positive"
	case c.FailuresBeforeWarning > c.FailuresBeforeCritical:
		reason = "FailuresBeforeWarning can't be higher than FailuresBeforeCritical"
	case c.Status != "" && !isStatus(c.Status):
		return errs.Invalid("Status", c.Status, "passing, warning or critical")
	default:
		return c.tenancy.validate()
	}
	return errs.New(errs.InvalidArgument, "Invalid check %.255q: %s", c.ID, reason)
}

// The defaults and limits of a check, as in Consul.
const (
	defaultTimeout = duration(10 * time.Second)
	minInterval    = duration(time.Second)
	minRemoveAfter = duration(time.Minute)
	maxOutputBytes = 4096
)

// toCheck converts a valid definition to a discovery check. localhost is the host that "localhost" means
// in its target.
func (c *checkDefinition) toCheck(localhost string) api.Check {
	out := api.Check{Name: c.ID, Initial: cmp.Or(c.Status, api.Critical)}
	if c.DeregisterCriticalServiceAfter > 0 {
		out.RemoveAfter = operation.Duration(max(c.DeregisterCriticalServiceAfter, minRemoveAfter))
	}

	switch {
	case c.HTTP != "":
		out.Type, out.Target = "http", c.HTTP
		out.Method, out.Headers, out.Body, out.FollowRedirects = c.Method, c.Header, c.Body, !c.DisableRedirects
	case c.TCP != "":
		out.Type, out.Target, out.TLS = "tcp", c.TCP, c.TCPUseTLS
	case c.GRPC != "":
		out.Type, out.Target, out.TLS = "grpc", c.GRPC, c.GRPCUseTLS
	default:
		out.Type, out.Interval = "ttl", operation.Duration(c.TTL)
		return out
	}

	out.Interval = operation.Duration(max(c.Interval, minInterval))
	out.Timeout = operation.Duration(cmp.Or(max(c.Timeout, 0), defaultTimeout))
	out.Passes, out.Failures, out.WarnAfter = max(c.SuccessBeforePassing, 1), max(c.FailuresBeforeCritical, 1), max(c.FailuresBeforeWarning, 0)
	out.Localhost, out.TLSServerName, out.Undamped = localhost, c.TLSServerName, true
	if c.TLSSkipVerify {
		out.TLSVerify = new(bool)
	}
	return out
}
