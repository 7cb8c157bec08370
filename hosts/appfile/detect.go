package appfile

import (
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

var (
	// archiveSignatures are the first bytes of gzip, xz, Zstandard (also with a skippable frame) and zip files.
	archiveSignatures = []string{"\x1f\x8b", "\xfd7zXZ\x00", "\x28\xb5\x2f\xfd", "\x50\x2a\x4d\x18", "PK"}
	programSignatures = []string{"\x7fELF", "#!"}
	// zippedPrograms are the extensions of zip files that their runtime reads as they are.
	zippedPrograms = []string{".jar", ".war", ".pyz"}
)

// detectPackageFile returns the default of package_file, given each platform's file. It is "" for archives.
func (f *File) detectPackageFile(platforms, paths []string) (string, error) {
	var names []string
	for i, platform := range platforms {
		single, err := isProgram(paths[i])
		if err != nil {
			return "", f.errorAt("package."+platform, "%v", err)
		}
		if single {
			names = append(names, filepath.Base(paths[i]))
		}
	}

	switch program := f.Spec.Command[0]; {
	case len(names) == 0:
		return "", nil
	case len(names) < len(paths):
		return "", f.errorAt("package", "%s is a single file, but another platform has an archive or a directory; use one kind", names[0])
	case len(slices.Compact(names)) == 1:
		return names[0], nil
	case !path.IsAbs(program):
		return path.Clean(program), nil
	}
	return "", f.errorAt("package", "the files have different names; set package_file to the one that they get on the hosts")
}

// isProgram distinguishes a program from an archive, and fails for other files. Agents check the content.
func isProgram(name string) (bool, error) {
	file, err := os.Open(name)
	if err != nil {
		return false, err
	}
	defer func() { _ = file.Close() }()
	start, err := io.ReadAll(io.LimitReader(file, 512))
	if err != nil {
		return false, err
	}

	startsWith := func(signature string) bool { return strings.HasPrefix(string(start), signature) }
	switch {
	case len(start) == 512 && string(start[257:262]) == "ustar":
		return false, nil
	case slices.ContainsFunc(programSignatures, startsWith):
		return true, nil
	case slices.ContainsFunc(archiveSignatures, startsWith):
		return slices.Contains(zippedPrograms, strings.ToLower(filepath.Ext(name))), nil
	}
	return false, fmt.Errorf("%s is not a tar, tar.gz, tar.xz, tar.zst or zip archive, a Linux program, a script or a jar; "+
		"set package_file to deploy it as it is", name)
}
