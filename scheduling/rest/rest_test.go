package rest

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/scheduling/api"
)

// A field that only the request has could not be set over HTTP, and a different tag would give it another limit there.
func TestFormsHaveTheFieldsOfTheirRequests(t *testing.T) {
	for form, request := range map[reflect.Type]reflect.Type{
		reflect.TypeFor[pauseRequest](): reflect.TypeFor[api.PauseRequest](),
		reflect.TypeFor[applyRequest](): reflect.TypeFor[api.ApplyRequest](),
	} {
		for _, want := range reflect.VisibleFields(request) {
			got, found := form.FieldByName(want.Name)
			assert.True(t, found, "%s lacks %s", form, want.Name)
			assert.Equal(t, want.Tag, got.Tag, "%s.%s", form, want.Name)
		}
	}
}
