// Package operation declares each operation of a service once, for all protocols.
//
// A service's api package holds a [Call] for each unary operation and a [Stream] for each streaming one.
// A declaration has the name, the method number on the client port, the HTTP route, the request and
// response types, the required permissions and the documentation. The service binds it to a handler with
// [Call.Do] or [Stream.Open]. The REST route and its schemas (services/httpapi), the client-port method
// ([Serve]) and the Go client's call (client.Call) are derived from it.
//
// Listeners reach handlers only through a [Gate], which checks limits and permissions first. DESIGN.md
// describes the steps.
//
// Declarations and operations are immutable once they are served. The package depends on no HTTP
// framework, because the Go SDK imports it.
package operation
