package api

import (
	"encoding/json"
	"slices"

	"nekoq/services/operation"
	"nekoq/services/record"
)

// A cluster may have hundreds of thousands of instances, so registrations and instance lists have a
// binary encoding on the client port. Add new fields at the end of Fields, guarded by Codec.More.

// typicalInstanceBytes is used to preallocate buffers. Most encoded instances fit in it.
const typicalInstanceBytes = 256

// specLimits limits the lists of an InstanceSpec during decoding. Responses use the zero value, which sets no limits.
type specLimits struct {
	addresses, ports, tags, metadata record.ListLimit
	checks                           func(text []byte) error
}

var (
	maxInstances  = operation.ListLimit[RegisterRequest]("Instances")
	maxOldTokens  = operation.ListLimit[RegisterRequest]("Tokens")
	requestLimits = specLimits{
		addresses: operation.ListLimit[InstanceSpec]("Addresses"), ports: operation.ListLimit[InstanceSpec]("Ports"),
		tags: operation.ListLimit[InstanceSpec]("Tags"), metadata: operation.ListLimit[InstanceSpec]("Metadata"),
		checks: operation.JSONLimit[InstanceSpec]("Checks"),
	}
)

// Append appends the binary encoding of r to b.
func (r *RegisterRequest) Append(b []byte) []byte {
	return record.Append(slices.Grow(b, typicalInstanceBytes*len(r.Instances)), r)
}

// Decode parses the encoding written by Append.
func (r *RegisterRequest) Decode(b []byte) error {
	return operation.DecodeFields(b, r)
}

// Fields encodes or decodes the fields of r in wire order.
func (r *RegisterRequest) Fields(c *record.Codec) {
	c.String(&r.Client)
	c.ShareStrings()
	c.Within(maxInstances)
	record.List(c, &r.Instances, record.Struct)
	record.Int(c, (*int64)(&r.UnhealthyAfter))
	record.Int(c, (*int64)(&r.RemoveAfter))
	c.Bool(&r.Forever)
	if c.More(r.New || len(r.Tokens) > 0) {
		c.Bool(&r.New)
	}
	if c.More(len(r.Tokens) > 0) {
		c.Within(maxOldTokens)
		record.List(c, &r.Tokens, (*record.Codec).String)
	}
}

// Fields encodes or decodes the fields of r in wire order.
func (r *Registration) Fields(c *record.Codec) {
	c.String(&r.Service)
	c.String(&r.Area)
	specFields(c, &r.InstanceSpec, &requestLimits)
}

func specFields(c *record.Codec, spec *InstanceSpec, limits *specLimits) {
	c.String(&spec.ID)
	c.Within(limits.addresses)
	record.List(c, &spec.Addresses, (*record.Codec).String)
	record.Int(c, &spec.Port)
	c.Within(limits.ports)
	record.List(c, &spec.Ports, func(c *record.Codec, p *Port) {
		c.String(&p.Name)
		record.Int(c, &p.Port)
	})
	record.Optional(c, &spec.Weight, (*record.Codec).Float)
	c.Within(limits.tags)
	record.List(c, &spec.Tags, (*record.Codec).String)
	c.String(&spec.Version)
	c.String(&spec.Zone)
	c.Within(limits.metadata)
	c.StringMap(&spec.Metadata)
	c.String(&spec.Data)
	c.Bool(&spec.Disabled)
	c.Bool(&spec.Persistent)
	jsonField(c, &spec.Checks, len(spec.Checks) > 0, limits.checks)
}

// jsonField encodes or decodes v as embedded JSON, which suits rarely used values with many fields. It
// writes an empty string unless isSet is true. limit, if not nil, checks the JSON before it is parsed.
func jsonField(c *record.Codec, v any, isSet bool, limit func(text []byte) error) {
	var text []byte
	if c.Writing() && isSet {
		text, _ = json.Marshal(v) // plain data always marshals
	}
	c.Bytes(&text)
	if c.Writing() || len(text) == 0 {
		return
	}

	if limit != nil {
		if err := limit(text); err != nil {
			c.Reject(err)
			return
		}
	}
	if json.Unmarshal(text, v) != nil {
		c.Fail("a field is not valid JSON")
	}
}

// Append appends the binary encoding of r to b.
func (r *Registered) Append(b []byte) []byte {
	return record.Append(slices.Grow(b, typicalInstanceBytes/2*len(r.Instances)), r)
}

// Decode parses the encoding written by Append.
func (r *Registered) Decode(b []byte) error { return operation.DecodeFields(b, r) }

// Fields encodes or decodes the fields of r in wire order.
func (r *Registered) Fields(c *record.Codec) {
	c.ShareStrings()
	record.List(c, &r.Instances, func(c *record.Codec, inst *RegisteredInstance) {
		c.String(&inst.Service)
		c.String(&inst.Area)
		c.String(&inst.ID)
		c.String(&inst.Client)
		c.String(&inst.Token)
	})
	record.Int(c, &r.Interval)
}

// Append appends the binary encoding of r to b. It uses the encoding cached by Keep, if any.
func (r *Instances) Append(b []byte) []byte {
	if r.cachedBinary != nil {
		return append(b, r.cachedBinary...)
	}
	return record.Append(b, r)
}

// Decode parses the encoding written by Append.
func (r *Instances) Decode(b []byte) error { return operation.DecodeFields(b, r) }

// Fields encodes or decodes the fields of r in wire order.
func (r *Instances) Fields(c *record.Codec) {
	c.String(&r.Service)
	c.String(&r.Area)
	c.Uint(&r.Index)
	c.Bool(&r.Protected)
	record.List(c, &r.Instances, instanceFields)
	if !c.Writing() && r.Instances == nil {
		r.Instances = []Instance{} // empty rather than nil, as over HTTP
	}
}

func instanceFields(c *record.Codec, inst *Instance) {
	for _, text := range [...]*string{&inst.Service, &inst.Area, &inst.Status, &inst.Reason, &inst.Client, &inst.Node, &inst.Token} {
		c.String(text)
	}
	specFields(c, &inst.InstanceSpec, &specLimits{})
	c.Time(&inst.Registered)
	c.Bool(&inst.Draining)

	// Add new Instance fields to this JSON object, where older clients ignore them.
	rare := struct {
		Results *[]CheckResult `json:"results"`
		Edited  **Edit         `json:"edited"`
	}{&inst.Results, &inst.Edited}
	jsonField(c, &rare, len(inst.Results) > 0 || inst.Edited != nil, nil)
}
