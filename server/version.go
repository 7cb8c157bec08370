package server

import (
	"reflect"
	"runtime/debug"
	"strings"
	_ "unsafe" // for go:linkname
)

const unknownVersion = "dev"

// version keeps the linker symbol that it had in nekoq/services/app. Build scripts set it by that name, also
// in programs that no longer link that package, and programs assign to app.Version.
//
//go:linkname version nekoq/services/app.Version
var version = unknownVersion

// Version returns the version of NekoQ. It comes from the build information, unless the linker sets it with
// -X nekoq/services/app.Version=VERSION.
func Version() string { return version }

func init() {
	if info, ok := debug.ReadBuildInfo(); ok && version == unknownVersion {
		version = moduleVersion(info, strings.TrimSuffix(reflect.TypeFor[App]().PkgPath(), "/server"))
	}
}

// moduleVersion returns the version of the module at path, which is a dependency in an application that
// embeds LocalSwitch.
func moduleVersion(info *debug.BuildInfo, path string) string {
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != path {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		// In a git checkout Go derives it from the tag or the commit, and adds +dirty for local changes.
		if m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	if info.Main.Path != path {
		return unknownVersion
	}

	// Other version control systems may report only a revision.
	name, suffix := unknownVersion, ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			name += "-" + s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			suffix = "+dirty"
		}
	}
	return name + suffix
}
