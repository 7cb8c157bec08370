package typegen

import (
	"bytes"
	"fmt"
	"go/token"
	"slices"
	"strconv"
	"strings"
)

var python = language{
	scalars: map[string]string{
		"string": "str", "integer": "int", "number": "float", "boolean": "bool", "null": "None", "binary": "bytes", "any": "Any",
	},
	list:   func(element string) string { return "list[" + element + "]" },
	object: func(element string) string { return "dict[str, " + element + "]" },
	enum:   func(values []string) string { return "Literal[" + strings.Join(values, ", ") + "]" },
}

// invalidAttributes lists the names that cannot be declared in a class body: keywords, and built-in types
// that an attribute would shadow.
var invalidAttributes = strings.Fields(`and as assert async await break class continue def del elif else except finally for from
	global if import in is lambda nonlocal not or pass raise return try while with yield bool bytes dict float int list str`)

const pythonNotice = `# Code generated from docs/openapi.json by "make fix-golden". DO NOT EDIT.
# ruff: noqa: E501
# fmt: off
`

const pythonTypesHeader = pythonNotice + `"""Types of the REST API. They take long to load, so the SDK names them only through nekoq.api.

The operation "mq-take" takes an MqTakeInput and returns an MqTakeOutput. An input has the path
parameters, the query parameters and the members of the JSON body side by side; a raw body is its
member "body". 64-bit numbers that can exceed 2^53 are decimal strings.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypedDict

from ._generated import Duration

if TYPE_CHECKING:
    from typing_extensions import NotRequired
`

const pythonOperationsHeader = pythonNotice + `"""What the SDK needs to know of the REST API at run time."""

from datetime import timedelta
from typing import Literal, NamedTuple, TypeAlias

Duration: TypeAlias = float | timedelta | str
"""Seconds, a timedelta, or a text such as "1h30m" or "7d". Responses have texts."""


class OperationInfo(NamedTuple):
    """How an operation maps to HTTP."""

    method: str
    path: str
    path_params: tuple[str, ...]
    query_params: tuple[str, ...]
    body: Literal["json", "raw"] | None
    idempotency_key: bool
    """Whether it accepts the Idempotency-Key header."""
    numbered: bool
    """Whether it is a write that accepts the query parameter request_number."""
    streams: bool
    """Whether it can respond with server-sent events."""
    body_fields: tuple[str, ...]
    """The members of its JSON body."""
`

// PythonTypes returns the source of the module nekoq._generated_types.
func (a *API) PythonTypes() []byte {
	b := bytes.NewBufferString(pythonTypesHeader)
	fmt.Fprintf(b, "\n\nErrorCode: TypeAlias = Literal[\n    %s,\n]\n", strings.Join(quoteAll(a.errorCodes), ",\n    "))
	inResponses := a.responseTypes()
	for _, o := range a.objects {
		writeTypedDict(b, o, inResponses[o.name])
		if slices.Contains(updatedBodies, o.name) {
			writeChanges(b, o)
		}
	}
	for _, o := range a.operations {
		writeTypedDict(b, o.request, false)
		response := "None"
		if o.response != nil {
			response = python.typeOf(o.response)
		}
		fmt.Fprintf(b, "\n\n%s: TypeAlias = %s\n", o.responseName(), response)
	}
	return b.Bytes()
}

// PythonOperations returns the source of the module nekoq._generated.
func (a *API) PythonOperations() []byte {
	b := bytes.NewBufferString(pythonOperationsHeader)
	for _, o := range a.objects {
		if o.name == "Options" {
			fmt.Fprintf(b, "\n\nGENERATOR_OPTIONS = %s\n", tuple(fieldNames(o.fields)))
		}
	}

	b.WriteString("\nOPERATIONS: dict[str, OperationInfo] = {\n")
	bools := map[bool]string{true: "True", false: "False"}
	for _, o := range a.operations {
		body := "None"
		if o.body != "" {
			body = strconv.Quote(o.body)
		}
		fmt.Fprintf(b, "    %q: OperationInfo(%q, %q, %s, %s, %s, %s, %s, %s, %s),\n",
			o.id, o.method, o.path, tuple(o.pathParams), tuple(o.queryParams), body,
			bools[o.idempotencyKey], bools[o.numbered], bools[o.streams], tuple(o.bodyFields))
	}
	b.WriteString("}\n")
	return b.Bytes()
}

// pythonType returns the type of a field. A program that reads a response can rely on its durations being strings.
func pythonType(s *schema, inResponses bool) string {
	switch {
	case !inResponses && s.isDuration():
		return "Duration"
	case !inResponses && s != nil && s.Items.isDuration():
		return "Sequence[Duration]" // a list[str] is no list[Duration]
	}
	return python.typeOf(s)
}

func writeTypedDict(b *bytes.Buffer, o object, inResponses bool) {
	typeOf := func(f field) string {
		if f.required {
			return pythonType(f.schema, inResponses)
		}
		return "NotRequired[" + pythonType(f.schema, inResponses) + "]"
	}

	needsQuotes := func(f field) bool {
		return slices.Contains(invalidAttributes, f.name) || (!token.IsIdentifier(f.name) && !token.IsKeyword(f.name))
	}
	if slices.ContainsFunc(o.fields, needsQuotes) {
		fmt.Fprintf(b, "\n\n%s = TypedDict(%q, {  # noqa: RUF100, UP013\n", o.name, o.name)
		for _, f := range o.fields {
			fmt.Fprintf(b, "    %q: \"%s\",\n", f.name, strings.ReplaceAll(typeOf(f), `"`, `'`))
		}
		b.WriteString("})\n")
		return
	}

	fmt.Fprintf(b, "\n\nclass %s(TypedDict):\n", o.name)
	writeDocstring(b, o.doc)
	for _, f := range o.fields {
		fmt.Fprintf(b, "    %s: %s\n", f.name, typeOf(f))
		writeDocstring(b, f.doc)
	}
	if o.doc == "" && len(o.fields) == 0 {
		b.WriteString("    pass\n")
	}
}

// updatedBodies are the request bodies that the SDK completes from the stored object.
var updatedBodies = []string{"MqQueueSetBody", "MqTopicSetBody", "SchedulingJobSetBody"}

// writeChanges writes the type of the arguments of an update, in which every field may be omitted or None.
func writeChanges(b *bytes.Buffer, body object) {
	fmt.Fprintf(b, "\n\nclass %sChanges(TypedDict, total=False):\n", strings.TrimSuffix(body.name, "SetBody"))
	writeDocstring(b, "Changes to the fields of "+body.name+". None restores a default.")
	for _, f := range body.fields {
		fmt.Fprintf(b, "    %s: %s | None\n", f.name, pythonType(f.schema, false /* inResponses */))
	}
}

func writeDocstring(b *bytes.Buffer, text string) {
	if text != "" {
		fmt.Fprintf(b, "    \"\"%+q\"\"\n", oneLine(text))
	}
}

func fieldNames(fields []field) []string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.name
	}
	return names
}

func tuple(texts []string) string {
	if len(texts) == 1 {
		return "(" + strconv.Quote(texts[0]) + ",)"
	}
	return "(" + strings.Join(quoteAll(texts), ", ") + ")"
}
