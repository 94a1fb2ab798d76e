package main

import (
	"context"
	"embed"
	"flag"
	"log"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"
)

var (
	listen   = flag.String("listen", "127.0.0.1:8000", "the address of the web server")
	gossip   = flag.String("gossip", "127.0.0.1:7946", "the address for the other replicas")
	join     = flag.String("join", "", "the gossip addresses of other replicas, separated by commas")
	loginDir = flag.String("logins", "logins", "the directory of the logins, which all replicas share")
)

//go:embed index.html page.js
var files embed.FS

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	router := chi.NewRouter()
	router.Use(middleware.Logger, middleware.Recoverer, middleware.Compress(5))
	router.Use(middleware.Timeout(requestTimeout), http.NewCrossOriginProtection().Handler)
	router.Handle("/*", http.FileServerFS(files))
	router.Post("/login", logIn)

	if err := run(ctx, router); err != nil {
		log.Fatal(err)
	}
}

const requestTimeout = 10 * time.Second

// serve serves HTTP until ctx ends or stopped is closed, and then lets the requests finish.
func serve(ctx context.Context, handler http.Handler, stopped <-chan struct{}) error {
	server := &http.Server{Addr: *listen, Handler: handler, ReadTimeout: requestTimeout}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()

	select {
	case err := <-failed:
		return err
	case <-stopped:
	case <-ctx.Done():
	}

	limit, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return server.Shutdown(limit)
}
