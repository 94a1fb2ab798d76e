package main

import (
	"context"
	"log"
	"os"
	"runtime"
	"strconv"
	"strings"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: kleeblatt-floor ADDRESS INDEX OTHER-ADDRESSES")
	}
	index, err := strconv.Atoi(os.Args[2])
	others := strings.FieldsFunc(os.Args[3], func(r rune) bool { return r == ',' })
	if err != nil || index < 0 || index > len(others) {
		log.Fatalf("the index %s is not a number from 0 to %d", os.Args[2], len(others))
	}

	runtime.GOMAXPROCS(1)
	l, err := listen(os.Args[1], len(others))
	if err != nil {
		log.Fatal(err)
	}

	// Each node dials those before it.
	for _, address := range others[:index] {
		if err := l.dialPeer(context.Background(), address); err != nil {
			log.Fatal(err)
		}
	}
	log.Fatal(l.serve(context.Background()))
}
