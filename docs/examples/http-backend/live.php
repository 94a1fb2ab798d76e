<?php // live.php
const LIVE_URLS = ['http://127.0.0.1:8080', 'http://127.0.0.1:8081'];

function live_secret(string $name): string
{
    $text = file_get_contents(__DIR__ . "/deploy/secrets/$name");
    // Editors may add a byte order mark and a line break, which the nodes ignore too.
    $secret = rtrim(str_replace("\u{FEFF}", '', $text), "\r\n");
    if ($secret === '') {
        throw new RuntimeException("kleeblatt: $name is unreadable or empty");
    }
    return $secret;
}

function live_base64url(string $bytes): string
{
    return rtrim(strtr(base64_encode($bytes), '+/', '-_'), '=');
}

// Returns a token that is valid for 15 minutes.
function live_token(string $user, string $jti): string
{
    $claims = [
        'iss' => 'app',
        'aud' => 'kleeblatt',
        'sub' => $user,
        'jti' => $jti,
        'iat' => microtime(true),
        'exp' => time() + 900,
    ];
    $header = live_base64url('{"alg":"HS256"}');
    $payload = live_base64url(json_encode($claims));
    $signature = hash_hmac('sha256', "$header.$payload", live_secret('token.secret'), true);
    return "$header.$payload." . live_base64url($signature);
}

// Sends a request to the first node that is available, and returns its result.
function live_post(string $path, array $body): array
{
    foreach (LIVE_URLS as $url) {
        $curl = curl_init($url . $path);
        curl_setopt_array($curl, [
            CURLOPT_POSTFIELDS => json_encode($body, JSON_THROW_ON_ERROR),
            CURLOPT_HTTPHEADER => ['Content-Type: application/json'],
            CURLOPT_USERNAME => 'backend',
            CURLOPT_PASSWORD => live_secret('backend.password'),
            CURLOPT_CONNECTTIMEOUT => 1,
            CURLOPT_TIMEOUT => 5,
            CURLOPT_RETURNTRANSFER => true,
        ]);
        $text = curl_exec($curl) ?: curl_error($curl);
        $reply = json_decode($text, true);
        if (curl_getinfo($curl, CURLINFO_RESPONSE_CODE) === 200 && is_array($reply)) {
            return $reply;
        }
        $sent = curl_getinfo($curl, CURLINFO_REQUEST_SIZE) > 0;
        if ($sent && ($reply['error'] ?? '') !== 'wamp.error.unavailable') {
            break; // the request may have had an effect, so do not repeat it
        }
    }
    throw new RuntimeException("kleeblatt: $url$path failed: $text");
}

// Reports whether a node has signed the request within the last five minutes.
function live_is_signed(array $server, string $body): bool
{
    $id = $server['HTTP_WEBHOOK_ID'] ?? '';
    $time = $server['HTTP_WEBHOOK_TIMESTAMP'] ?? '';
    $signatures = explode(' ', $server['HTTP_WEBHOOK_SIGNATURE'] ?? '');
    if (abs(time() - (int) $time) > 300) {
        return false;
    }
    // The file has several keys while you rotate the secret.
    preg_match_all('~whsec_\K[A-Za-z0-9+/]{32,}~', live_secret('http.secret'), $keys);
    foreach ($keys[0] as $key) {
        $digest = hash_hmac('sha256', "$id.$time.$body", base64_decode($key), true);
        foreach ($signatures as $signature) {
            if (hash_equals('v1,' . base64_encode($digest), $signature)) {
                return true;
            }
        }
    }
    return false;
}

// Lets the members of a room subscribe to its topic, and denies everything else.
function live_is_allowed(array $session, string $uri, string $action, array $options): bool
{
    if ($action !== 'subscribe' || ($options['match'] ?? 'exact') !== 'exact') {
        return false;
    }
    if (!preg_match('/\Aapp\.room\.([^.]+)\z/', $uri, $match)) {
        return false;
    }
    return is_member(rawurldecode($match[1]), $session['authid']) === true;
}

// Returns the status and the JSON body for POST /api/live.
function live_authorize(array $server, string $body): array
{
    if (!live_is_signed($server, $body)) {
        return [401, '{}'];
    }
    $call = json_decode($body, true);
    if (($call['router'] ?? '') !== 'authorizer') {
        return [200, '{"error": "wamp.error.no_such_procedure"}'];
    }
    return [200, json_encode(['args' => [live_is_allowed(...$call['args'])]])];
}
