package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"

	"kleeblatt/chaos/netlab"
	"kleeblatt/chaos/price"
)

const priceUsage = `usage: kleeblatt-chaos price [--flows REGEXP] [--profiles DIR] [--against FILE | --write FILE]

Uses valgrind to count the CPU instructions that nodes execute per message. It takes a few minutes, and
the result does not depend on the load of the machine.

`

func priceOf(words []string, out, complaints io.Writer) int {
	flags := flag.NewFlagSet("price", flag.ContinueOnError)
	wanted := flags.String("flows", "", "measure only the message flows that match `REGEXP`")
	profiles := flags.String("profiles", "", "`DIR` for callgrind profiles, to be read with callgrind_annotate")
	against := flags.String("against", "", "fail if a count is more than 3 % above the baseline in `FILE`")
	write := flags.String("write", "", "write the counts to `FILE`")
	if status, ok := parseFlags(flags, words, priceUsage, out, complaints); !ok {
		return status
	}
	names, err := regexp.Compile(*wanted)
	if err != nil {
		fmt.Fprintln(complaints, err)
		return 2
	}
	ctx, stop := netlab.Interrupted()
	defer stop()
	prices, err := price.Run(ctx, price.Options{Wanted: names.MatchString, Profiles: *profiles, Progress: complaints})
	for _, p := range prices {
		fmt.Fprintf(out, "%7d  %s\n", p.Instructions, p.Flow)
	}
	if err == nil && *write != "" {
		err = os.WriteFile(*write, []byte(price.Text(prices)), 0o666)
	}
	if err == nil && *against != "" {
		var committed []byte
		if committed, err = os.ReadFile(*against); err == nil {
			err = price.Against(string(committed), prices)
		}
	}
	if err != nil {
		fmt.Fprintln(complaints, err)
		return 1
	}
	return 0
}
