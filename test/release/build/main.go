// Command build puts the binary of the last release where the tests look for it, and prints its path.
// .ci/run starts it early, so that it compiles while other tests wait.
package main

import (
	"context"
	"fmt"
	"log"

	"nekoq/test/release"
)

func main() {
	bin, err := release.Binary(context.Background(), release.Commit)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(bin)
}
