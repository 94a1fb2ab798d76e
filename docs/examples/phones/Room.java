import java.io.IOException;
import java.util.List;
import java.util.Scanner;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Semaphore;
import okhttp3.HttpUrl;
import okhttp3.MediaType;
import okhttp3.OkHttpClient;
import okhttp3.Request;
import okhttp3.RequestBody;
import okhttp3.Response;
import okhttp3.sse.EventSource;
import okhttp3.sse.EventSourceListener;
import okhttp3.sse.EventSources;
import org.json.JSONArray;
import org.json.JSONObject;

/** Prints a room's events, and sends each line of input. Arguments: URL TOKEN_URL TOPIC */
public class Room {
  private static final MediaType JSON = MediaType.get("application/json");
  private static final Set<String> FINAL_REASONS =
      Set.of(
          "wamp.error.not_authorized",
          "wamp.error.invalid_argument",
          "wamp.error.invalid_uri",
          "wamp.error.payload_size_exceeded",
          "kleeblatt.error.no_history");

  private final OkHttpClient http = new OkHttpClient();
  private final String url;
  private final String tokenUrl;
  private final String topic;

  private String lastEventId = "";
  private String revokedToken;

  private final String sequenceName = UUID.randomUUID().toString();
  private long sequenceNumber;
  private String receipt;
  private String sendToken;

  Room(String url, String tokenUrl, String topic) {
    this.url = url;
    this.tokenUrl = tokenUrl;
    this.topic = topic;
  }

  /** Receives events until the thread is interrupted. A later call continues from there. */
  void follow() throws InterruptedException {
    int previousStatus = 0;
    while (true) {
      try {
        int status = receive(fetchToken());
        throwIfFinal(status, previousStatus);
        previousStatus = status;
      } catch (IOException e) {
        System.err.println(e);
      }
      pause();
    }
  }

  /** Reads one response to its end, and returns its status, or 0 if there was none. */
  private int receive(String token) throws InterruptedException {
    if (token.equals(revokedToken)) {
      throw new IllegalStateException("refused: kleeblatt.error.revoked");
    }
    HttpUrl base = HttpUrl.get(url + "/subscribe?keep=true&last=50&presence=true");
    Request request =
        new Request.Builder()
            .url(base.newBuilder().addQueryParameter("topic", topic).build())
            .header("Authorization", "Bearer " + token)
            .header("Last-Event-ID", lastEventId)
            .build();
    Listener listener = new Listener();
    listener.awaitEnd(EventSources.createFactory(http).newEventSource(request, listener));
    if (FINAL_REASONS.contains(listener.endReason)) {
      throw new IllegalStateException("refused: " + listener.endReason);
    }
    if (listener.endReason.equals("kleeblatt.error.revoked")) {
      revokedToken = token;
    }
    return listener.status;
  }

  private class Listener extends EventSourceListener {
    private final Semaphore ended = new Semaphore(0);
    private int status = 200;
    private String endReason = "";

    @Override
    public void onEvent(EventSource source, String id, String type, String data) {
      if ("end".equals(type)) {
        endReason = new JSONObject(data).getString("reason");
      }
      if (!"alive".equals(type)) {
        show(type == null ? "message" : type, data);
      }
      if (id != null) {
        lastEventId = id;
      }
    }

    @Override
    public void onClosed(EventSource source) {
      ended.release();
    }

    @Override
    public void onFailure(EventSource source, Throwable cause, Response response) {
      status = response == null ? 0 : response.code();
      ended.release();
    }

    void awaitEnd(EventSource source) throws InterruptedException {
      try {
        ended.acquire();
      } catch (InterruptedException e) {
        source.cancel();
        ended.acquireUninterruptibly(); // so that two responses never overlap
        throw e;
      }
    }
  }

  /** Publishes a message exactly once. Concurrent calls wait for each other. */
  synchronized void send(String text) throws InterruptedException {
    sequenceNumber++;
    JSONObject options =
        new JSONObject()
            .put("x_once", new JSONArray(List.of(sequenceName, sequenceNumber)))
            .putOpt("x_after", receipt);
    JSONObject publication =
        new JSONObject()
            .put("topic", topic)
            .put("args", new JSONArray().put(text))
            .put("options", options);
    int previousStatus = 0;
    while (true) {
      try (Response response = post(publication, previousStatus == 401)) {
        if (response.isSuccessful()) {
          receipt = new JSONObject(response.body().string()).getString("receipt");
          return;
        }
        throwIfFinal(response.code(), previousStatus);
        previousStatus = response.code();
      } catch (IOException e) {
        System.err.println(e);
      }
      pause();
    }
  }

  private Response post(JSONObject publication, boolean renewToken) throws IOException {
    if (sendToken == null || renewToken) {
      sendToken = fetchToken();
    }
    Request request =
        new Request.Builder()
            .url(url + "/publish")
            .header("Authorization", "Bearer " + sendToken)
            .post(RequestBody.create(publication.toString(), JSON))
            .build();
    return http.newCall(request).execute();
  }

  private String fetchToken() throws IOException {
    try (Response response = http.newCall(new Request.Builder().url(tokenUrl).build()).execute()) {
      if (!response.isSuccessful()) {
        throw new IOException("no token: status " + response.code());
      }
      return response.body().string().trim();
    }
  }

  private static void throwIfFinal(int status, int previousStatus) {
    boolean mayPass = status == 408 || status == 429 || (status == 401 && previousStatus != 401);
    if (status / 100 == 4 && !mayPass) {
      throw new IllegalStateException("refused: status " + status);
    }
  }

  private static void pause() throws InterruptedException {
    Thread.sleep(500 + (long) (Math.random() * 1000));
  }

  private void show(String type, String data) {
    System.out.println(type + " " + data);
  }

  private void sendInput() {
    try (Scanner input = new Scanner(System.in, "UTF-8")) {
      while (input.hasNextLine()) {
        send(input.nextLine());
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  private static void exitWith(Thread thread, Throwable error) {
    System.err.println(error);
    System.exit(1);
  }

  public static void main(String[] args) throws InterruptedException {
    Thread.setDefaultUncaughtExceptionHandler(Room::exitWith);
    Room room = new Room(args[0], args[1], args[2]);
    new Thread(room::sendInput).start();
    room.follow();
  }
}
