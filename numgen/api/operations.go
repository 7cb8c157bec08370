package api

import (
	"encoding/binary"

	"nekoq/numgen/idgen"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const route = "/v1/numgen/generators"

// The operations on generators and IDs.
var (
	// Issue generates IDs. It is the hot path, so it has a binary encoding on the client port and a
	// custom HTTP format (package numgen/rest).
	Issue = operation.Call[IDsRequest, IDs]{
		Name: "numgen.ids", Joins: true, Method: 0x0100, Effect: operation.Write,
		Route: "POST " + route + "/{name}/ids", Also: []string{"GET /v1/numgen/{name}/{n}"},
		Summary: "Generate IDs", Needs: func(r *IDsRequest) []auth.Demand { return onGenerator(auth.Write, r.Name) },
	}
	Create = operation.Call[CreateRequest, Made]{
		Name: "numgen.create", Joins: true, Method: 0x0101, Effect: operation.Write, Status: 201,
		Route: "POST " + route, Also: []string{"PUT " + route + "/{name}"}, Summary: "Create a generator",
		Text:  "Idempotent: repeating the request with the same kind and options changes nothing (200). Different ones return already_exists, which names the difference.",
		Needs: func(r *CreateRequest) []auth.Demand { return onGenerator(auth.Admin, r.Name) },
	}
	Get = operation.Call[NameRequest, Generator]{
		Name: "numgen.get", Method: 0x0102, Route: "GET " + route + "/{name}", Summary: "Get a generator",
		Needs: func(r *NameRequest) []auth.Demand { return onGenerator(auth.Read, r.Name) },
	}
	List = operation.Call[ListRequest, GeneratorList]{
		Name: "numgen.list", Method: 0x0103, Route: "GET " + route, Summary: "List generators", Partial: true,
		Needs: func(r *ListRequest) []auth.Demand {
			return []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "numgen", Kind: "generator"}.StartingWith(r.Prefix)}}
		},
	}
	Update = operation.Call[UpdateRequest, Generator]{
		Name: "numgen.update", Joins: true, Method: 0x0104, Effect: operation.Write,
		Route: "PATCH " + route + "/{name}", Summary: "Update a generator",
		Text:  "Only fields that cannot cause duplicate IDs can be changed: the description, after_restore, and the steps of a segment generator.",
		Needs: func(r *UpdateRequest) []auth.Demand { return onGenerator(auth.Admin, r.Name) },
	}
	Set = operation.Call[SetRequest, SetResponse]{
		Name: "numgen.set", Method: 0x010e, Effect: operation.Write,
		Route: "PUT " + route + "/{name}/counter", Summary: "Set a generator's next number",
		Text: "For a sequence or a segment, also in a format. It ends a wait after a restore. " +
			"Without allow_lower, a sequence that would go back returns failed_precondition.",
		Needs: func(r *SetRequest) []auth.Demand { return onGenerator(auth.Admin, r.Name) },
	}
	Delete = operation.Call[DeleteRequest, operation.Empty]{
		Name: "numgen.delete", Joins: true, Method: 0x0105, Effect: operation.Write,
		Route: "DELETE " + route + "/{name}", Summary: "Delete a generator",
		Text: "Its element number is never reused. A sequence or segment generator that is recreated with the same name restarts its numbers.",
		Needs: func(r *DeleteRequest) []auth.Demand { // needs admin too: every ID consumer has write, which includes delete
			return append(onGenerator(auth.Admin, r.Name), onGenerator(auth.Delete, r.Name)...)
		},
	}
	Decode = operation.Call[DecodeRequest, idgen.Decoded]{
		Name: "numgen.decode", Method: 0x0106,
		Route: "POST /v1/numgen/decode", Also: []string{"POST " + route + "/{name}/decode", "GET " + route + "/{name}/decode/{id...}"},
		Summary: "Decode an ID",
		Text:    "Returns the named parts of the ID, and its time if it has one. Specify either the generator, or a kind with its options.",
		Needs:   func(r *DecodeRequest) []auth.Demand { return onGenerator(auth.Read, r.Name) },
	}
	Workers = operation.Call[WorkersRequest, WorkerList]{
		Name: "numgen.workers", Method: 0x0107, Route: "GET /v1/numgen/workers", Summary: "List worker numbers",
		Text:  "Shows the holder, fencing token and high-water time of each worker number.",
		Needs: func(*WorkersRequest) []auth.Demand { return onWorker(auth.Read, "") },
	}
)

const localGenerationOnly = "it is for clients that generate IDs locally, under leases that are too short for manual use"

// The operations for clients that generate IDs locally.
var (
	AcquireWorker = operation.Call[idgen.AcquireRequest, idgen.Grant]{
		Name: "numgen.acquire_worker", Method: 0x0108, Effect: operation.Write, NativeOnly: localGenerationOnly, Summary: "Lease a worker number",
		Needs: func(r *idgen.AcquireRequest) []auth.Demand { return onWorker(auth.Write, r.Holder) },
	}
	ExtendWorker = operation.Call[idgen.ExtendRequest, idgen.Grant]{
		Name: "numgen.extend_worker", Method: 0x0109, Effect: operation.Write, InMaintenance: true,
		NativeOnly: localGenerationOnly, Summary: "Advance a worker's high-water time",
		Needs: func(r *idgen.ExtendRequest) []auth.Demand { return onWorker(auth.Write, r.Holder) },
	}
	ReleaseWorker = operation.Call[idgen.ReleaseRequest, operation.Empty]{
		Name: "numgen.release_worker", Method: 0x010a, Effect: operation.Write, InMaintenance: true,
		NativeOnly: localGenerationOnly, Summary: "Release worker numbers",
		Needs: func(*idgen.ReleaseRequest) []auth.Demand { return onWorker(auth.Write, "") },
	}
	LeaseSegment = operation.Call[LeaseSegmentRequest, idgen.Block]{
		Name: "numgen.lease_segment", Method: 0x010b, Effect: operation.Write,
		NativeOnly: localGenerationOnly, Summary: "Lease a block of numbers",
		Needs: func(r *LeaseSegmentRequest) []auth.Demand { return onGenerator(auth.Write, r.Name) },
	}
	ReturnSegment = operation.Call[ReturnSegmentRequest, operation.Empty]{
		Name: "numgen.return_segment", Method: 0x010c, Effect: operation.Write, NativeOnly: localGenerationOnly, Summary: "Return unused numbers",
		Needs: func(r *ReturnSegmentRequest) []auth.Demand { return onGenerator(auth.Write, r.Name) }, InMaintenance: true,
	}
	GetLeaseTerms = operation.Call[DeleteRequest, LeaseTerms]{
		Name: "numgen.lease_terms", Method: 0x010d, Effect: operation.Write,
		NativeOnly: localGenerationOnly, Summary: "Get the parameters for generating IDs in a client",
		Needs: func(r *DeleteRequest) []auth.Demand { return onGenerator(auth.Write, r.Name) },
	}
)

// onGenerator returns the permission required for an action on a generator.
func onGenerator(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "numgen", Kind: "generator", Name: name}}}
}

func onWorker(a auth.Action, holder string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "numgen", Kind: "worker", Name: holder}}}
}

// IDsRequest requests Count IDs from a generator.
type IDsRequest struct {
	Name  string `json:"name" maxBytes:"128" doc:"Generator name."`
	Count int    `json:"count,omitempty" doc:"Number of IDs to generate."`
	// Into is an optional buffer to which the packed IDs are appended. It is not transmitted.
	Into []byte `json:"-"`
}

// Append appends the binary encoding of r to dst: the count as a uvarint, then the name.
func (r *IDsRequest) Append(dst []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(r.Count)), r.Name...)
}

// Decode parses the encoding written by Append.
func (r *IDsRequest) Decode(b []byte) error {
	count, n := binary.Uvarint(b)
	if n <= 0 || count > 1<<31-1 {
		return errs.New(errs.ProtocolViolation, "the ID request does not start with a count")
	}
	r.Name, r.Count = string(b[n:]), int(count)
	return nil
}

// IDs is the response to an [IDsRequest]. Kind determines how the IDs are encoded in Packed.
type IDs struct {
	Kind    idgen.Kind
	Packed  []byte
	Created bool // this request created the generator
}

// createdFlag is the bit that carries IDs.Created in the first byte of the encoding.
const createdFlag = 0x80

// Append appends the binary encoding of i to dst: the [IDsHead] byte, then the packed IDs.
func (i *IDs) Append(dst []byte) []byte {
	return append(append(dst, IDsHead(i.Kind, i.Created)), i.Packed...)
}

// IDsHead returns the first byte of the binary encoding of [IDs].
func IDsHead(kind idgen.Kind, created bool) byte {
	if created {
		return byte(kind) | createdFlag
	}
	return byte(kind)
}

// Decode parses the encoding written by Append. Packed aliases b.
func (i *IDs) Decode(b []byte) error {
	if len(b) > 0 {
		i.Kind, i.Created = idgen.Kind(b[0]&^createdFlag), b[0]&createdFlag != 0
	}
	if i.Kind == 0 || i.Kind > idgen.Format {
		return errs.New(errs.ProtocolViolation, "the ID response does not start with a kind")
	}
	i.Packed = b[1:]
	return nil
}

// Made is the response to a [CreateRequest].
type Made struct {
	Generator
	New bool `json:"-"` // false if the generator already existed
}

// IsNew reports whether the request created the generator.
func (m *Made) IsNew() bool { return m.New }
