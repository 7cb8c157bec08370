// Package httpapi is the HTTP door: one gin engine, one OpenAPI 3.1 document
// (huma), one writer of RFC 9457 problem documents, and the limits, request
// ids, access log, metrics and drain that every route shares.
//
// It owns no domain. What services can do comes as operations (Serve), whose members are
// the parameters and the JSON body; an operation with a form of its own has it from FormOf
// or FormOfStream. The server's own routes use Raw. Long polls (LongPoll) and server-sent
// events (Stream) live here too, so that they behave alike everywhere.
//
// Concurrency: routes are added before Start or the first Handler use, by one
// goroutine. After that a Server is safe for concurrent use. A gin.Context must
// not be kept beyond its handler; the request's context.Context may be.
//
// Importers: the services' rest packages, the portal, server/consul and the
// composition in package server and services/localswitch.
package httpapi
