package dns

import (
	"encoding/json"
	"math"
	"slices"

	"nekoq/naming/api"
)

// baseSRVWeight is the SRV weight of an instance with the weight 1. HAProxy divides SRV weights by 256,
// so it could not distinguish smaller values.
const baseSRVWeight = 256

// srvWeights keeps the proportions of the instances' weights within the 16 bits of an SRV record. Only
// a weight of 0 becomes 0, which RFC 2782 reserves for servers that should hardly be chosen.
func srvWeights(instances []api.Instance) []uint16 {
	if len(instances) == 0 {
		return nil
	}
	weights := make([]float64, len(instances))
	for i := range instances {
		weights[i] = weightOf(&instances[i])
	}

	scale := min(baseSRVWeight, math.MaxUint16/slices.Max(weights))
	out := make([]uint16, len(instances))
	for i, w := range weights {
		if w > 0 {
			out[i] = uint16(max(math.Round(w*scale), 1))
		}
	}
	return out
}

// weightOf returns an instance's weight in its current status. A Consul client registers a second weight
// for the status warning. It is applied as a ratio, so it also scales a weight that an operator has set.
func weightOf(i *api.Instance) float64 {
	weight := 1.0
	if i.Weight != nil {
		weight = *i.Weight
	}
	if i.Status != api.Warning {
		return weight
	}

	var data struct {
		Consul struct {
			Weights struct{ Passing, Warning float64 }
		}
	}
	if w := &data.Consul.Weights; json.Unmarshal([]byte(i.Data), &data) == nil && w.Passing > 0 {
		return weight * max(w.Warning, 0) / w.Passing
	}
	return weight
}
