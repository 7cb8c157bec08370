package typegen

import (
	"bytes"
	"fmt"
	"go/token"
	"slices"
	"strconv"
	"strings"
)

var typeScript = language{
	scalars: map[string]string{
		"string": "string", "integer": "number", "number": "number",
		"boolean": "boolean", "null": "null", "binary": "Uint8Array", "any": "unknown",
	},
	list: func(element string) string {
		if strings.Contains(element, "|") {
			element = "(" + element + ")"
		}
		return element + "[]"
	},
	object: func(element string) string { return "Record<string, " + element + ">" },
	enum:   func(values []string) string { return strings.Join(values, " | ") },
}

const typeScriptHeader = `// Code generated from docs/openapi.json by "make fix-golden". DO NOT EDIT.

// The operation "mq-take" takes an MqTakeInput and returns an MqTakeOutput. An input has the path
// parameters, the query parameters and the members of the JSON body side by side; a raw body is its
// member "body". 64-bit numbers that can exceed 2^53 are decimal strings.

/** How an operation maps to HTTP. */
export interface OperationInfo {
  readonly method: string;
  readonly path: string;
  readonly pathParams: readonly string[];
  readonly queryParams: readonly string[];
  readonly body: "json" | "raw" | null;
  /** Whether it accepts the Idempotency-Key header. */
  readonly idempotencyKey: boolean;
  /** Whether it is a write that accepts the query parameter request_number. */
  readonly numbered: boolean;
  /** Whether it can respond with server-sent events. */
  readonly streams: boolean;
}

export type OperationName = keyof Operations;
`

// TypeScript returns the source of generated.ts.
func (a *API) TypeScript() []byte {
	b := bytes.NewBufferString(typeScriptHeader)
	fmt.Fprintf(b, "\nexport type ErrorCode =\n  | %s;\n", strings.Join(quoteAll(a.errorCodes), "\n  | "))
	for _, o := range a.objects {
		writeInterface(b, o)
	}
	for _, o := range a.operations {
		writeInterface(b, o.request)
		response := "undefined"
		if o.response != nil {
			response = typeScript.typeOf(o.response)
		}
		fmt.Fprintf(b, "\nexport type %s = %s;\n", o.responseName(), response)
	}

	b.WriteString("\n/** The request and the response of each operation. */\nexport interface Operations {\n")
	for _, o := range a.operations {
		fmt.Fprintf(b, "  %q: { request: %s; response: %s };\n", o.id, o.request.name, o.responseName())
	}

	b.WriteString("}\n\nexport const OPERATIONS: Readonly<Record<OperationName, OperationInfo>> = {\n")
	for _, o := range a.operations {
		body := "null"
		if o.body != "" {
			body = strconv.Quote(o.body)
		}
		fmt.Fprintf(b, "  %q: { method: %q, path: %q, pathParams: [%s], queryParams: [%s], body: %s, idempotencyKey: %t, numbered: %t, streams: %t },\n",
			o.id, o.method, o.path, strings.Join(quoteAll(o.pathParams), ", "),
			strings.Join(quoteAll(o.queryParams), ", "), body, o.idempotencyKey, o.numbered, o.streams)
	}
	b.WriteString("};\n")
	a.writeFields(b)
	return b.Bytes()
}

// writeFields writes the table by which the SDK checks and renames the fields of requests.
func (a *API) writeFields(b *bytes.Buffer) {
	b.WriteString(`
/**
 * The fields of each operation's input, and of the types that inputs contain. A field names its
 * type, or that of its elements. "*" precedes the type of a map's values, and "" is any other value.
 */
export const FIELDS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
`)
	used := map[string]bool{}
	var write func(name string, fields []field)
	write = func(name string, fields []field) {
		pairs := make([]string, len(fields))
		for i, f := range fields {
			inner := innerType(f.schema)
			pairs[i] = fmt.Sprintf("%q: %q", f.name, inner)

			inner = strings.TrimPrefix(inner, "*")
			if at := slices.IndexFunc(a.objects, func(o object) bool { return o.name == inner }); at >= 0 && !used[inner] {
				used[inner] = true
				write(inner, a.objects[at].fields)
			}
		}
		fmt.Fprintf(b, "  %q: { %s },\n", name, strings.Join(pairs, ", "))
	}
	for _, o := range a.operations {
		write(o.id, o.request.fields)
	}
	b.WriteString("};\n")
}

func innerType(s *schema) string {
	switch {
	case s == nil:
		return ""
	case s.Ref != "":
		return typeName(s.Ref)
	case innerType(s.AdditionalProperties) != "":
		return "*" + innerType(s.AdditionalProperties)
	}
	return innerType(s.Items)
}

func writeInterface(b *bytes.Buffer, o object) {
	b.WriteString("\n")
	writeJSDoc(b, "", o.doc)
	if len(o.fields) == 0 {
		fmt.Fprintf(b, "export type %s = Record<string, never>;\n", o.name)
		return
	}

	fmt.Fprintf(b, "export interface %s {\n", o.name)
	for _, f := range o.fields {
		name := f.name
		if !token.IsIdentifier(name) && !token.IsKeyword(name) {
			name = strconv.Quote(name)
		}
		if !f.required {
			name += "?"
		}
		writeJSDoc(b, "  ", f.doc)
		fmt.Fprintf(b, "  %s: %s;\n", name, typeScript.typeOf(f.schema))
	}
	b.WriteString("}\n")
}

func writeJSDoc(b *bytes.Buffer, indent, text string) {
	if text != "" {
		fmt.Fprintf(b, "%s/** %s */\n", indent, strings.ReplaceAll(oneLine(text), "*/", `*\/`))
	}
}
