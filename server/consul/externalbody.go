package consul

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"uuid"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

// origin says whose catalog an object belongs to. There is only one.
type origin struct {
	tenancy
	PeerName string
}

func (o origin) validate() error {
	if err := o.tenancy.validate(); err != nil {
		return err
	}
	return checkDefaultTenant("PeerName", o.PeerName)
}

// assignedIndexes are accepted and ignored, so that a client can send back what it has read.
type assignedIndexes struct{ CreateIndex, ModifyIndex uint64 }

// catalogTarget is the common part of the bodies of catalog/register and catalog/deregister.
type catalogTarget struct {
	origin
	Node, Datacenter string
	// Some clients repeat the request's token in the body.
	Token        string
	WriteRequest struct{ Token string }
}

func (t *catalogTarget) validate() error {
	if t.Node == "" {
		return errs.New(errs.InvalidArgument, "Must provide node")
	}
	if len(t.Node) > api.MaxName || strings.ContainsAny(t.Node, "@/") {
		return errs.Invalid("Node", t.Node, "up to 255 bytes, without @ and /")
	}
	return t.origin.validate()
}

type catalogDeregistration struct {
	catalogTarget
	ServiceID, CheckID string
	Address            string // obsolete in Consul, where it has no effect either
}

type catalogRegistration struct {
	catalogTarget
	ID, Address               string
	TaggedAddresses, NodeMeta map[string]string
	Locality                  *locality
	SkipNodeUpdate            bool
	Service                   *externalService
	Check                     *externalCheck
	Checks                    []*externalCheck
}

func (c *catalogRegistration) checks() []*externalCheck {
	return slices.DeleteFunc(append(slices.Clone(c.Checks), c.Check), func(c *externalCheck) bool { return c == nil })
}

func (c *catalogRegistration) validate() error {
	if err := c.catalogTarget.validate(); err != nil {
		return err
	}

	id, err := uuid.Parse(c.ID)
	switch {
	case c.ID != "" && (err != nil || !strings.EqualFold(id.String(), c.ID)):
		return errs.New(errs.InvalidArgument, "Bad node ID: %.100q is not a UUID", c.ID)
	case c.Address == "" && !c.SkipNodeUpdate:
		return errs.New(errs.InvalidArgument, "Must provide address if SkipNodeUpdate is not set")
	case isWildcard(c.Address):
		return errs.Invalid("Address", c.Address, "an address that others can reach")
	}

	for _, check := range c.checks() {
		if err := check.validate(c.Node); err != nil {
			return err
		}
	}
	if c.Service == nil {
		return nil
	}
	return c.Service.validate(c.Node)
}

// isWildcard reports whether discovery would replace an address with that of the caller.
func isWildcard(address string) bool {
	ip, _ := netip.ParseAddr(strings.Trim(address, "[]"))
	return ip.IsUnspecified() || address == "*"
}

// externalService is a service in the body of catalog/register.
type externalService struct {
	serviceAttributes
	assignedIndexes
	Service, PeerName       string
	Datacenter, ContentHash string // assigned by the server
}

func (x *externalService) definition() *serviceDefinition {
	def := &serviceDefinition{serviceAttributes: x.serviceAttributes, Name: x.Service}
	if def.Weights != nil && *def.Weights == (weights{}) {
		def.Weights = nil // Consul's Go client cannot omit them
	}
	return def
}

func (x *externalService) validate(nodeName string) error {
	if x.Service == "" {
		return errs.New(errs.InvalidArgument, "Must provide service name (Service.Service)")
	}
	if err := api.CheckService("Service.Service", x.Service); err != nil {
		return err
	}
	if err := x.definition().validate(agent{name: nodeName}); err != nil {
		return err
	}
	return checkDefaultTenant("PeerName", x.PeerName)
}

// externalCheck is a check in the body of catalog/register.
type externalCheck struct {
	origin
	staticCheck
	assignedIndexes
	Node              string
	Interval, Timeout durationText // the same as in Definition
	ExposedPort       int

	// The server takes these from the service.
	ServiceName string
	ServiceTags []string
}

func (c *externalCheck) validate(nodeName string) error {
	switch id := cmp.Or(c.CheckID, c.Name); {
	case id == "" || len(id) > api.MaxName:
		return errs.Invalid("CheckID", id, "a CheckID or a Name of 1 to 255 bytes")
	case c.Node != "" && !strings.EqualFold(c.Node, nodeName):
		return errs.New(errs.InvalidArgument, "check node %.255q does not match node %q", c.Node, nodeName)
	case c.Status != "" && !isStatus(c.Status):
		return errs.Invalid("Status", c.Status, "passing, warning or critical")
	case c.ExposedPort != 0:
		return unsupportedError("ExposedPort: the service mesh is not supported")
	case c.Type == "session":
		return unsupportedError("Type: checks that follow a session are not supported")
	}
	return c.origin.validate()
}

func (c *externalCheck) withDefaults() staticCheck {
	out := c.staticCheck
	out.CheckID, out.Status = cmp.Or(c.CheckID, c.Name), cmp.Or(c.Status, api.Critical)
	out.Definition.Interval, out.Definition.Timeout = cmp.Or(c.Definition.Interval, c.Interval), cmp.Or(c.Definition.Timeout, c.Timeout)
	out.Type = cmp.Or(c.Type, out.Definition.checkType())
	return out
}

// checkType returns the type that Consul derives from a definition, or "" if it is incomplete.
func (d *checkDetails) checkType() string {
	switch {
	case d.TTL != "":
		return "ttl"
	case d.Interval == "":
		return ""
	case d.GRPC != "":
		return "grpc"
	case d.HTTP != "":
		return "http"
	case d.TCP != "":
		return "tcp"
	case d.UDP != "":
		return "udp"
	}
	return ""
}
