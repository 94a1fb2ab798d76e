#!/usr/bin/env bash
# Prints a room's events, and sends each line of input. It needs curl and jq.
# usage: room.sh URL TOKEN_URL TOPIC
set -u
url=$1 token_url=$2 topic=$3
last_event_id='' revoked_token=''
sequence_name=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
sequence_number=0 receipt='' send_token=''

fetch_token() {
  curl -sSf --max-time 10 "$token_url"
}

refuse() {
  echo "refused: $1" >&2
  exit 1
}

exit_if_final() { # STATUS PREVIOUS_STATUS
  case $1 in
    408 | 429) ;;
    401) [ "$2" != 401 ] || refuse "status $1" ;;
    4??) refuse "status $1" ;;
  esac
}

pause() {
  sleep "0.$((500 + RANDOM % 500))"
}

handle_event() { # TYPE DATA TOKEN
  local reason
  [ "$1" = alive ] || printf '%s %s\n' "$1" "$2"
  [ "$1" = end ] || return 0
  reason=$(jq -r .reason <<<"$2")
  case $reason in
    kleeblatt.error.revoked) revoked_token=$3 ;;
    wamp.error.not_authorized | wamp.error.invalid_argument | wamp.error.invalid_uri | \
      wamp.error.payload_size_exceeded | kleeblatt.error.no_history) refuse "$reason" ;;
  esac
}

subscribe() { # TOKEN
  curl -sS --include --no-buffer --connect-timeout 10 --speed-limit 1 --speed-time 20 \
    -H "Authorization: Bearer $1" -H "Last-Event-ID: $last_event_id" \
    --get --data-urlencode "topic=$topic" "$url/subscribe?keep=true&last=50&presence=true"
}

# Reads one response to its end, and sets status.
receive() { # TOKEN
  local line type=message data='' id=$last_event_id
  status=0
  while IFS= read -r line; do
    case $line in
      HTTP/*) read -r _ status _ <<<"$line" ;;
      event:*) type=${line#event: } ;;
      data:*) data=${line#data: } ;;
      id:*) id=${line#id: } ;;
      '') # only an empty line completes an event
        [ -z "$data" ] || handle_event "$type" "$data" "$1"
        last_event_id=$id type=message data=''
        ;;
    esac
  done < <(subscribe "$1")
}

follow() {
  local token status previous_status=0
  while true; do
    if token=$(fetch_token); then
      [ "$token" != "$revoked_token" ] || refuse kleeblatt.error.revoked
      receive "$token"
      exit_if_final "$status" "$previous_status"
      previous_status=$status
    fi
    pause
  done
}

# Prints the body of the response, followed by its status.
post() { # TEXT
  jq -n --arg topic "$topic" --arg text "$1" --arg receipt "$receipt" \
    --arg name "$sequence_name" --argjson number "$sequence_number" \
    '{topic: $topic, args: [$text], options: {x_once: [$name, $number]}}
      | if $receipt == "" then . else .options.x_after = $receipt end' |
    curl -sS --max-time 10 --write-out '%{http_code}' --data-binary @- \
      -H "Authorization: Bearer $send_token" -H 'Content-Type: application/json' "$url/publish"
}

# Publishes a message exactly once.
send() { # TEXT
  local response status previous_status=0
  sequence_number=$((sequence_number + 1))
  while true; do
    if send_token=${send_token:-$(fetch_token)} && response=$(post "$1"); then
      status=${response: -3}
      if [ "$status" = 200 ]; then
        receipt=$(jq -r .receipt <<<"${response%???}")
        return
      fi
      exit_if_final "$status" "$previous_status"
      [ "$status" != 401 ] || send_token=''
      previous_status=$status
    fi
    pause
  done
}

send_input() {
  local text
  while IFS= read -r text; do
    send "$text"
  done
}

send_input <&0 &
sender=$!
trap 'kill "$sender" 2>/dev/null' EXIT
follow
