// Shop is a small, complete application of NekoQ's Go SDK. See ../README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"nekoq/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if err := run(ctx, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	config, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	c, err := client.New(config)
	if err != nil {
		return err
	}
	defer c.Close()
	shop := &Shop{Client: c, SendReceipt: printReceipt}

	switch {
	case len(args) == 3 && args[0] == "order":
		return order(ctx, shop, args[1], args[2])
	case len(args) == 1 && args[0] == "work":
		return shop.Work(ctx)
	case len(args) == 1 && args[0] == "report":
		return report(ctx, shop)
	default:
		return errors.New("usage: shop order EMAIL CENTS | work | report")
	}
}

func order(ctx context.Context, shop *Shop, email, amount string) error {
	cents, err := strconv.Atoi(amount)
	if err != nil {
		return err
	}

	id, err := shop.PlaceOrder(ctx, email, cents)
	if err != nil {
		return err
	}
	fmt.Println("order", id)
	return nil
}

func report(ctx context.Context, shop *Shop) error {
	sales, err := shop.Report(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("orders: %d, cents: %d\n", sales.Orders, sales.Cents)
	return nil
}

func printReceipt(_ context.Context, order Order) error {
	fmt.Printf("receipt for order %s to %s\n", order.ID, order.Email)
	return nil
}
