// Prints the first address of a host name, or "none", and the milliseconds that the lookup took.
package main

import (
	"fmt"
	"net"
	"os"
	"time"
)

func main() {
	start, address := time.Now(), "none"
	if found, err := net.LookupHost(os.Args[1]); err == nil {
		address = found[0]
	}
	fmt.Println(address, time.Since(start).Milliseconds())
}
