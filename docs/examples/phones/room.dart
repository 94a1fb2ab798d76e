// Prints a room's events, and sends each line of input.
// usage: dart room.dart URL TOKEN_URL TOPIC
import 'dart:convert';
import 'dart:io';
import 'dart:math';

const silenceLimit = Duration(seconds: 20);
const finalReasons = {
  'wamp.error.not_authorized',
  'wamp.error.invalid_argument',
  'wamp.error.invalid_uri',
  'wamp.error.payload_size_exceeded',
  'kleeblatt.error.no_history',
};
final random = Random.secure();

class Room {
  Room(this.url, this.tokenUrl, this.topic);

  final String url, tokenUrl, topic;

  String lastEventId = '';
  String? revokedToken;

  final sequenceName = base64.encode([
    for (var i = 0; i < 16; i++) random.nextInt(256),
  ]);
  int sequenceNumber = 0;
  String? receipt, sendToken;

  /// Receives events until the node refuses the user.
  Future<void> follow() => repeat(receive, untilSuccess: false);

  /// Reads one response to its end, and returns its status.
  Future<int> receive(HttpClient http) async {
    final token = await fetchToken(http).timeout(silenceLimit);
    if (token == revokedToken) {
      throw StateError('refused: kleeblatt.error.revoked');
    }
    final query =
        'keep=true&last=50&presence=true&topic=${Uri.encodeQueryComponent(topic)}';
    final request = await http.getUrl(Uri.parse('$url/subscribe?$query'));
    request.headers.set('Authorization', 'Bearer $token');
    request.headers.set('Last-Event-ID', lastEventId);
    final response = await request.close().timeout(silenceLimit);
    final text = response.timeout(silenceLimit).transform(utf8.decoder);
    final fields = <String, String>{};
    try {
      await for (final line in text.transform(const LineSplitter())) {
        final colon = line.indexOf(': ');
        if (colon > 0) {
          fields[line.substring(0, colon)] = line.substring(colon + 2);
        } else if (line.isEmpty && fields.containsKey('data')) {
          handleEvent(fields['event'] ?? 'message', fields['data']!, token);
          lastEventId = fields['id'] ?? lastEventId;
          fields.clear();
        }
      }
    } on Exception catch (e) {
      stderr.writeln(e);
    }
    return response.statusCode;
  }

  void handleEvent(String type, String data, String token) {
    if (type != 'alive') print('$type $data');
    if (type != 'end') return;
    final reason = jsonDecode(data)['reason'] as String;
    if (finalReasons.contains(reason)) throw StateError('refused: $reason');
    if (reason == 'kleeblatt.error.revoked') revokedToken = token;
  }

  /// Publishes a message exactly once. Await it before the next call.
  Future<void> send(String text) {
    sequenceNumber++;
    final publication = jsonEncode({
      'topic': topic,
      'args': [text],
      'options': {
        'x_once': [sequenceName, sequenceNumber],
        if (receipt != null) 'x_after': receipt,
      },
    });
    return repeat(
      (http) => post(http, publication).timeout(silenceLimit),
      untilSuccess: true,
    );
  }

  Future<int> post(HttpClient http, String publication) async {
    sendToken ??= await fetchToken(http);
    final request = await http.postUrl(Uri.parse('$url/publish'));
    request.headers.set('Authorization', 'Bearer $sendToken');
    request.headers.contentType = ContentType.json;
    request.write(publication);
    final response = await request.close();
    final body = await utf8.decodeStream(response);
    if (response.statusCode == 200) {
      receipt = jsonDecode(body)['receipt'] as String;
    } else if (response.statusCode == 401) {
      sendToken = null;
    }
    return response.statusCode;
  }

  Future<String> fetchToken(HttpClient http) async {
    final response = await (await http.getUrl(Uri.parse(tokenUrl))).close();
    if (response.statusCode != 200) {
      throw HttpException('no token: status ${response.statusCode}');
    }
    return (await utf8.decodeStream(response)).trim();
  }
}

/// Repeats a request, and throws if its status is final.
Future<void> repeat(
  Future<int> Function(HttpClient) request, {
  required bool untilSuccess,
}) async {
  var previousStatus = 0;
  while (true) {
    final http = HttpClient()..connectionTimeout = silenceLimit;
    try {
      final status = await request(http);
      if (status == 200 && untilSuccess) return;
      final mayPass =
          status == 408 ||
          status == 429 ||
          (status == 401 && previousStatus != 401);
      if (status ~/ 100 == 4 && !mayPass) {
        throw StateError('refused: status $status');
      }
      previousStatus = status;
    } on Exception catch (e) {
      stderr.writeln(e);
    } finally {
      http.close(force: true);
    }
    await Future<void>.delayed(
      Duration(milliseconds: 500 + random.nextInt(1000)),
    );
  }
}

Future<void> sendInput(Room room) async {
  final lines = stdin.transform(utf8.decoder).transform(const LineSplitter());
  await for (final text in lines) {
    await room.send(text);
  }
}

Future<void> main(List<String> args) async {
  final room = Room(args[0], args[1], args[2]);
  await Future.wait([room.follow(), sendInput(room)], eagerError: true);
}
