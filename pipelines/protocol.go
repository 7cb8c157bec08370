package pipelines

import (
	"nekoq/internal/clusterversion"
	"nekoq/pipelines/api"
	"nekoq/services/state"
)

// protocolOf returns the version of the runtime protocol that all nodes know.
func protocolOf(view *state.View) int {
	if view.ClusterVersion() < clusterversion.RuntimeProtocol {
		return 0
	}
	return api.Protocol
}

// requireProtocol rejects a feature, if one is named, while an older node may become the leader.
func requireProtocol(view *state.View, feature string) error {
	if feature == "" || protocolOf(view) > 0 {
		return nil
	}
	return state.ErrVersionTooOld(feature, clusterversion.RuntimeProtocol, view.ClusterVersion())
}

// newFeature names an option of a resolved definition that nodes and runtimes of protocol 0 would ignore, or returns "".
func newFeature(spec *api.Spec) string {
	tables, _ := selectionOf(&spec.Source) // nil if a name is malformed
	d, f, h := spec.Source.Database(), spec.Source.File, spec.Sink.HTTP

	switch {
	case d != nil && len(d.ExcludeColumns) > 0:
		return "exclude_columns"
	case tables != nil && tables.HasPatterns():
		return "a pattern in tables"
	case f != nil && *f != (api.FileSource{Path: f.Path, Format: f.Format, Delimiter: f.Delimiter}):
		return "an option of source.file other than path, format and delimiter"
	case h != nil && !sameJSON(*h, api.HTTPSink{URL: h.URL, Headers: h.Headers, Secret: h.Secret, Batch: h.Batch, Timeout: h.Timeout}):
		return "the rate or concurrency of sink.http"
	}
	return ""
}

// tableChange is the feature of a source whose tables have changed within its epoch.
const tableChange = "changing or recopying tables without a reset"
