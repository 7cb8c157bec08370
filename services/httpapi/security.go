package httpapi

import (
	"maps"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/services/operation"
)

// preferredScheme comes first in security requirements, since some tools offer only the first.
const preferredScheme = "bearer"

// UseSecuritySchemes declares in the OpenAPI document how clients authenticate. Any one of the
// schemes is enough. Call it before Serve.
func (s *Server) UseSecuritySchemes(schemes map[string]*huma.SecurityScheme) {
	s.api.Components.SecuritySchemes, s.api.Security = schemes, nil
	for _, name := range slices.Sorted(maps.Keys(schemes)) {
		at := len(s.api.Security)
		if name == preferredScheme {
			at = 0
		}
		s.api.Security = slices.Insert(s.api.Security, at, map[string][]string{name: {}})
	}
	s.invalidateSpec()
}

// documentSecurity exempts a route that needs no credentials from the API's security requirement.
func (s *Server) documentSecurity(rt *route, op *huma.Operation) {
	switch o := rt.operation; {
	case o != nil && o.Credentials == operation.CredentialsRequired:
	case o != nil && o.Credentials == operation.CredentialsOptional:
		// With an empty list, generated clients would never send their credentials.
		op.Security = append(slices.Clone(s.api.Security), map[string][]string{})
	case rt.access.public, o != nil && o.IsOpen():
		op.Security = []map[string][]string{}
	}
}
