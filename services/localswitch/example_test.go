package localswitch_test

import (
	"context"
	"fmt"
	"log"

	"nekoq/services/localswitch"
)

// In a test, ForTest replaces the calls of Start and Stop.
func ExampleStart() {
	ctx := context.Background()
	sw, err := localswitch.Start(ctx, localswitch.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer sw.Stop(ctx)

	kv := sw.Client().KV()
	if _, err := kv.Put(ctx, "greeting", []byte("hello")); err != nil {
		log.Fatal(err)
	}
	got, err := kv.Get(ctx, "greeting")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", got.Value)
	// Output: hello
}
