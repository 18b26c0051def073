// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"worker/holdfast"
)

func main() {
	name := os.Args[1]
	lease, _ := time.ParseDuration(os.Args[2] + "s")
	length, _ := time.ParseDuration(os.Args[3] + "s")
	work := func(ctx context.Context, lock holdfast.Lock) error {
		log, err := os.OpenFile(name+".log", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		for end := time.Now().Add(length); err == nil && ctx.Err() == nil && time.Now().Before(end); {
			_, err = fmt.Fprintln(log, lock.Token, "go")
			time.Sleep(20 * time.Millisecond)
		}
		return err
	}
	if err := holdfast.WithLock(context.Background(), name, &holdfast.Options{Lease: lease}, work); errors.Is(err, holdfast.ErrLost) {
		os.Exit(76)
	} else if err != nil {
		os.Exit(69)
	}
}
