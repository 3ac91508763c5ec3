// Logs in with the library that the first argument names, produces the input and consumes it again. See ../README.md.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
)

func main() {
	library, broker, mechanism, topic := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile("ca.crt")))
	if mechanism == "SSL" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair("alice.crt", "alice.key"))}
	}
	if library == "franz-go" {
		franzGo(broker, mechanism, topic, config)
	} else {
		kafkaGo(broker, mechanism, topic, config)
	}
}

// sendInput sends each input line and returns their number.
func sendInput(send func([]byte) error) (count int) {
	input := bufio.NewScanner(os.Stdin)
	for ; input.Scan(); count++ {
		check(send([]byte(input.Text())))
	}
	check(input.Err())
	return count
}

func read(file string) string {
	return string(must(os.ReadFile(file)))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
