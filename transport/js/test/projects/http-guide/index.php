<?php // The application around the guide's code. Its database is members.json.
require 'live.php';

function is_member(string $room, string $user): bool {
    return in_array([$room, $user], json_decode(file_get_contents('members.json'), flags: JSON_THROW_ON_ERROR), true);
}

session_start(['save_path' => __DIR__]);
$user = $_GET['user'] ?? '';
switch (parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH)) {
    case '/api/live':
        [$status, $body] = live_authorize($_SERVER, file_get_contents('php://input'));
        header('Content-Type: application/json', response_code: $status);
        echo $body;
        break;
    case '/login':
        $_SESSION = ['user' => $user, 'jti' => bin2hex(random_bytes(16))];
        break;
    case '/api/token':
        if ($_SESSION) echo live_token($_SESSION['user'], $_SESSION['jti']);
        else http_response_code(401);
        break;
    case '/api/logout':
        eval(file_get_contents('logout.php'));
        break;
    case '/removed':
        eval(file_get_contents('removed.php'));
}
