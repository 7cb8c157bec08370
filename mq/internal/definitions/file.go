// Package definitions reads and writes RabbitMQ's definitions.json, and validates a whole file before any of it is applied.
package definitions

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/jsonerr"
	"nekoq/internal/textfile"
	"nekoq/mq/api"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/doors"
	"nekoq/services/errs"
)

// ParseCost is the memory that parsing and planning take for each byte of a file.
const ParseCost = 8

const (
	maxValues   = 1 << 20
	maxWarnings = 100

	operatorPolicy = "operator_policy" // the component of such a parameter
)

// File is a definitions.json. That of one virtual host has neither hosts nor accounts, and names no host.
type File struct {
	VirtualHosts []virtualHost `json:"vhosts,omitempty"`
	*rabbitmq.Definitions
	Policies   []policy    `json:"policies"`
	Parameters []parameter `json:"parameters"`
	Exchanges  []exchange  `json:"exchanges"`
	Queues     []queue     `json:"queues"`
	Bindings   []binding   `json:"bindings"`

	Omitted  int `json:"-"` // see api.DefinitionsFile
	warnings Warnings
}

type virtualHost struct {
	Name string `json:"name"`
	metadata
	Metadata metadata `json:"metadata"` // RabbitMQ's versions differ in where they put it
	Limits   object   `json:"limits,omitempty"`
}

type metadata struct {
	Description      string        `json:"description,omitempty"`
	Tags             rabbitmq.Tags `json:"tags,omitempty"`
	DefaultQueueType string        `json:"default_queue_type,omitempty"`
}

type named struct {
	Name  string `json:"name"`
	VHost string `json:"vhost,omitempty"`
}

type policy struct {
	named
	policyValue
}

type policyValue struct {
	Pattern    *string `json:"pattern"`
	ApplyTo    string  `json:"apply-to"`
	Priority   int64   `json:"priority"`
	Definition object  `json:"definition"`
}

type parameter struct {
	named
	Component string          `json:"component"`
	Value     json.RawMessage `json:"value"`
}

type queue struct {
	named
	Type       string `json:"type,omitempty"`
	Durable    *bool  `json:"durable"` // the default is true
	AutoDelete bool   `json:"auto_delete"`
	Arguments  object `json:"arguments"`
}

type exchange struct {
	queue
	Internal bool `json:"internal"`
}

type binding struct {
	VHost           string `json:"vhost,omitempty"`
	Source          string `json:"source"`
	Destination     string `json:"destination"`
	DestinationType string `json:"destination_type"`
	RoutingKey      string `json:"routing_key"`
	Arguments       object `json:"arguments"`
}

// object is a JSON object in compact form, or nil if it is empty. Erlang writes an empty one as a list.
type object []byte

func (o *object) UnmarshalJSON(data []byte) error {
	var compact bytes.Buffer
	err := json.Compact(&compact, data)
	if !slices.Contains([]string{"{}", "[]", "null"}, compact.String()) {
		*o = compact.Bytes()
	}
	return err
}

func (o object) MarshalJSON() ([]byte, error) {
	if len(o) == 0 {
		return []byte("{}"), nil
	}
	return o, nil
}

// Warnings is a bounded list of what an import leaves out.
type Warnings []string

// Addf adds a warning, unless the list has it or is full.
func (w *Warnings) Addf(format string, args ...any) {
	switch text := fmt.Sprintf(format, args...); {
	case len(*w) > maxWarnings, slices.Contains(*w, text):
	case len(*w) == maxWarnings:
		*w = append(*w, "further warnings are omitted")
	default:
		*w = append(*w, text)
	}
}

// aboutTheExport lists the fields that describe the exporting broker.
var aboutTheExport = strings.Fields(`rabbit_version rabbitmq_version product_name product_version rabbitmq_definition_format
	original_cluster_name original_vhost_name explanation global_parameters description metadata limits`)

// Parse decodes a file. Its errors name a line.
func Parse(text []byte) (*File, error) {
	if len(text) > api.MaxDefinitionsFile {
		return nil, errs.New(errs.TooLarge, "the definitions exceed the limit of %d bytes; split the file by virtual host", api.MaxDefinitionsFile)
	}
	text, err := textfile.ToUTF8(text)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "the definitions are not text: %v", err)
	}
	if _, err := (&doors.JSONCounter{MaxValues: maxValues, MaxElements: maxValues / 8}).Write(text); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &struct{}{}); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return nil, errs.New(errs.InvalidArgument, "%s: invalid JSON: %v", textfile.PlaceOf(text, jsonerr.Offset(syntax, text)), err)
		}
		return nil, errNoDefinitions
	}

	p := parser{text: text, Decoder: json.NewDecoder(bytes.NewReader(text)), file: &File{Definitions: &rabbitmq.Definitions{}}}
	return p.file, p.parse()
}

var errNoDefinitions = errs.New(errs.InvalidArgument, "the file has no definitions: expected an object with lists such as queues, exchanges and bindings")

// parser reads valid JSON item by item, so that it knows their places, and loses no list to a second one of its name.
type parser struct {
	*json.Decoder
	text []byte
	file *File

	users []rabbitmq.GivenUser
}

func (p *parser) parse() error {
	f := p.file
	lists := map[string]func() any{
		"vhosts": next(&f.VirtualHosts), "users": next(&p.users), "permissions": next(&f.Permissions), "topic_permissions": next(&f.TopicPermissions),
		"policies": next(&f.Policies), "parameters": next(&f.Parameters), "exchanges": next(&f.Exchanges), "queues": next(&f.Queues), "bindings": next(&f.Bindings),
	}

	var result error = errNoDefinitions
	for _, _ = p.Token(); p.More(); {
		token, _ := p.Token()
		field := token.(string)
		if newItem := lists[field]; newItem != nil {
			if result = p.parseList(field, newItem); result != nil {
				break
			}
			continue
		}
		_ = p.Decode(new(json.RawMessage))
		if !slices.Contains(aboutTheExport, field) {
			f.warnings.Addf("ignored the unknown field %.100q", field)
		}
	}

	for i := range p.users {
		f.Users = append(f.Users, p.users[i].Resolve())
	}
	return result
}

// next returns a function that adds an item to a list, and returns its address.
func next[T any](list *[]T) func() any {
	return func() any {
		*list = append(*list, *new(T))
		return &(*list)[len(*list)-1]
	}
}

func (p *parser) parseList(field string, newItem func() any) error {
	invalid := func(length int, problem string) error {
		return errs.New(errs.InvalidArgument, "%s: %s: %s", textfile.PlaceOf(p.text, int(p.InputOffset())-length), field, problem)
	}
	if start, _ := p.Token(); start == nil {
		return nil
	} else if start != json.Delim('[') {
		return invalid(1, "expected a list")
	}

	for p.More() {
		var raw json.RawMessage
		_ = p.Decode(&raw)
		p.warnOfMissing(field, raw)

		item := newItem()
		strict := json.NewDecoder(bytes.NewReader(raw))
		strict.DisallowUnknownFields()
		unknown := strict.Decode(item)
		if unknown == nil {
			continue
		}
		if err := json.Unmarshal(raw, item); err != nil {
			return invalid(len(raw), describeMismatch(jsonerr.Refine(err, raw, item)))
		}
		p.file.warnings.Addf("%s: ignored the %.120s", field, strings.TrimPrefix(unknown.Error(), "json: "))
	}
	_, err := p.Token()
	return err
}

// patternFields lists the fields that a PUT requires of an item. A file may omit them, and so allows nothing.
var patternFields = map[string][]string{
	"permissions":       {"configure", "write", "read"},
	"topic_permissions": {"write", "read"},
}

func (p *parser) warnOfMissing(list string, item json.RawMessage) {
	var fields map[string]any
	if patternFields[list] == nil || json.Unmarshal(item, &fields) != nil {
		return
	}
	for _, name := range patternFields[list] {
		if fields[name] == nil {
			p.file.warnings.Addf("%s: an item of the user %.200q has no pattern %s, which counts as empty", list, fields["user"], name)
		}
	}
}

func describeMismatch(err error) string {
	e, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok || e.Field == "" {
		return "expected an object"
	}
	want := map[reflect.Kind]string{reflect.Bool: "true or false", reflect.String: "a string", reflect.Int64: "an integer", reflect.Slice: "a list"}
	return fmt.Sprintf("%s must be %s, got %.40s", e.Field[strings.LastIndexByte(e.Field, '.')+1:], cmp.Or(want[e.Type.Kind()], "an object"), e.Value)
}
