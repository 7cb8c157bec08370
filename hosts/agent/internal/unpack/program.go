package unpack

import (
	"bytes"
	"debug/elf"
	"debug/macho"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"nekoq/services/errs"
)

// CheckProgram explains why a program cannot be executed on a platform, named as by GOOS and GOARCH: it or
// its interpreter is missing, it is not executable, or it is built for another platform. Unknown formats
// pass. The name is absolute, or relative to the package in dir.
func CheckProgram(dir, name, goos, goarch string) error {
	path := name
	if !filepath.IsAbs(name) {
		path = filepath.Join(dir, name)
	}

	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errs.New(errs.NotFound, "program %s does not exist %s", name, adviseOnMissing(dir, name))
	case err != nil:
		return errs.File("the program "+name, err, "")
	case !info.Mode().IsRegular():
		return errs.New(errs.InvalidArgument, "program %s is not a file", name)
	case info.Mode()&0o111 == 0:
		return errs.New(errs.InvalidArgument, "program %s is not executable; run chmod +x on it before you build the package", name)
	}

	head, err := readHead(path)
	if errors.Is(err, fs.ErrPermission) { // a program can be executable without being readable
		return nil
	}
	if err != nil {
		return errs.File("the program "+name, err, "")
	}

	if script, ok := bytes.CutPrefix(head, []byte("#!")); ok {
		return checkInterpreter(name, string(script))
	}

	system, archs := platformOf(head)
	if system == "" || (system == goos && slices.ContainsFunc(archs, func(arch string) bool { return runsOn(system, arch, goarch) })) {
		return nil
	}
	built := system
	if len(archs) > 0 {
		built += "/" + strings.Join(archs, "+")
	}
	return errs.New(errs.InvalidArgument, "program %s is built for %s, but this host is %s/%s; add a package for %[3]s/%[4]s",
		name, built, goos, goarch)
}

// adviseOnMissing says where a program was looked for, and what was probably meant.
func adviseOnMissing(dir, name string) string {
	if filepath.IsAbs(name) {
		return "on this host"
	}
	if top, _ := os.ReadDir(dir); len(top) == 1 {
		prefixed := filepath.Join(top[0].Name(), name)
		if _, err := os.Stat(filepath.Join(dir, prefixed)); err == nil {
			return fmt.Sprintf("at the root of the package; write %s, or pack the contents of %s", prefixed, top[0].Name())
		}
	}
	return "in the package; PATH is not searched, so name a program of the host by its absolute path"
}

// checkInterpreter checks what follows the #! of a script.
func checkInterpreter(name, script string) error {
	line, _, _ := strings.Cut(script, "\n")
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' || r == 0 })
	if len(words) == 0 || !filepath.IsAbs(words[0]) {
		return nil
	}

	// Some interpreters accept a carriage return after their options, but it is never part of a name.
	_, err := os.Stat(words[0])
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case strings.HasSuffix(line, "\r") && (missing || (filepath.Base(words[0]) == "env" && len(words) == 2)):
		return errs.New(errs.InvalidArgument, "script %s has Windows (CRLF) line endings; convert them to LF", name)
	case missing:
		return errs.New(errs.NotFound,
			"script %s needs the interpreter %q, which is not on this host; install it, or change the #! line", name, words[0])
	}
	return nil
}

// readHead returns the start of a file, padded with zeros.
func readHead(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	head := make([]byte, 512)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return head, nil
}

// runsOn allows for 32-bit compatibility modes and Rosetta.
func runsOn(system, arch, host string) bool {
	switch arch {
	case host:
		return true
	case "386":
		return host == "amd64"
	case "arm":
		return host == "arm64"
	case "amd64":
		return system == "darwin" && host == "arm64"
	}
	return false
}

// platformOf reads only the header, because the parsers in package debug are not meant for untrusted files.
func platformOf(head []byte) (system string, archs []string) {
	const maxFatArchs = 16 // Java classes have the same magic, followed by a version of 45 or more

	switch magic := binary.LittleEndian.Uint32(head); {
	case bytes.HasPrefix(head, []byte(elf.ELFMAG)):
		return "linux", []string{elfArch(head)}

	case magic == macho.Magic32 || magic == macho.Magic64:
		return "darwin", []string{machoArch(binary.LittleEndian.Uint32(head[4:]))}

	case binary.BigEndian.Uint32(head) == macho.MagicFat && binary.BigEndian.Uint32(head[4:]) <= maxFatArchs:
		for i := range binary.BigEndian.Uint32(head[4:]) {
			archs = append(archs, machoArch(binary.BigEndian.Uint32(head[8+20*i:])))
		}
		return "darwin", archs

	case bytes.HasPrefix(head, []byte("MZ\x90\x00")):
		return "windows", nil
	}
	return "", nil
}

var elfArchs = map[elf.Machine]string{
	elf.EM_X86_64: "amd64", elf.EM_386: "386", elf.EM_AARCH64: "arm64", elf.EM_ARM: "arm",
	elf.EM_RISCV: "riscv64", elf.EM_PPC64: "ppc64", elf.EM_S390: "s390x", elf.EM_LOONGARCH: "loong64",
}

func elfArch(head []byte) string {
	little := elf.Data(head[elf.EI_DATA]) == elf.ELFDATA2LSB
	machine := elf.Machine(binary.BigEndian.Uint16(head[18:]))
	if little {
		machine = elf.Machine(binary.LittleEndian.Uint16(head[18:]))
	}

	if machine == elf.EM_PPC64 && little {
		return "ppc64le"
	}
	if arch, ok := elfArchs[machine]; ok {
		return arch
	}
	return strings.ToLower(strings.TrimPrefix(machine.String(), "EM_"))
}

func machoArch(cpu uint32) string {
	return strings.ToLower(strings.TrimPrefix(macho.Cpu(cpu).String(), "Cpu"))
}
