// Command site writes the manual as static files: the same ones that the server has at /manual/.
//
//	go run ./portal/site DIRECTORY
package main

import (
	"log"
	"os"
	"path/filepath"

	"nekoq/portal/internal/manual"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage, at the top of the repository: go run ./portal/site DIRECTORY")
	}
	if err := write(manual.Site{Docs: os.DirFS("docs"), Portal: os.DirFS("portal")}, os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func write(site manual.Site, dir string) error {
	names, err := site.Names()
	if err != nil {
		return err
	}

	for _, name := range names {
		data, err := site.ReadFile(name)
		if err != nil {
			return err
		}
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(file, data, 0o644); err != nil {
			return err
		}
	}
	return nil
}
