package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestActiveInstanceIsNotMarkedDeregistered(t *testing.T) {
	active, other := instanceKey{"default", "web", "a"}, instanceKey{"default", "web", "b"}
	reg := &registrar{heartbeating: true, active: []*Registered{{key: active}}, deregistered: map[instanceKey]struct{}{}}
	reg.markDeregistered(active)
	reg.markDeregistered(other)
	require.Equal(t, map[instanceKey]struct{}{other: {}}, reg.deregistered)
}
