// Package httpapi is the REST listener. It provides the router (gin), the OpenAPI 3.1 document (huma),
// RFC 9457 problem documents, and the limits, request IDs, access log, metrics and graceful shutdown that
// all routes share.
//
// The package contains no service logic. [Server.Serve] derives routes from operations, whose request
// fields become the parameters and the JSON body. An operation that needs a custom HTTP representation
// supplies a [Form]. Routes that are not operations use [Raw]. [LongPoll] and [Stream] implement long
// polls and server-sent events, so that they behave the same in every service.
//
// All routes must be added by one goroutine, before Start or the first use of Handler. After that a
// Server is safe for concurrent use. A gin.Context must not be retained after its handler returns, but
// the request's context.Context may be.
package httpapi
