package main

import (
	"crypto/tls"
	"crypto/x509"
	"log"
	"net"
	"os"
	"path/filepath"
)

// secure adds mutual TLS to a connection. It reads ca.crt and keystore.pem from dir each time, so that they can be
// replaced while the client runs.
func secure(conn net.Conn, host, dir string) net.Conn {
	read := func(name string) []byte {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			log.Fatal(err)
		}
		return content
	}
	keystore := read("keystore.pem")
	identity, err := tls.X509KeyPair(keystore, keystore)
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(read("ca.crt"))
	return tls.Client(conn, &tls.Config{ServerName: host, RootCAs: roots, Certificates: []tls.Certificate{identity}})
}
