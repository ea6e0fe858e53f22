package klar.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/** A record of a topic. Its key, its value and the values of its headers can be null. */
public record KlarRecord(int partition, long offset, Instant timestamp, byte[] keyBytes, byte[] valueBytes, List<Header> headers) {
    /** A header. Several headers of a record can have the same name. */
    public record Header(String name, byte[] valueBytes) {
        public static Header of(String name, String value) {
            return new Header(name, utf8(value));
        }

        public String value() {
            return text(valueBytes);
        }

        @Override
        public String toString() {
            return name + "=" + value();
        }
    }

    /** Returns the key as UTF-8 text. */
    public String key() {
        return text(keyBytes);
    }

    /** Returns the value as UTF-8 text. */
    public String value() {
        return text(valueBytes);
    }

    @Override
    public String toString() {
        return "partition " + partition + ", offset " + offset + ": " + key() + "=" + value() + " " + headers;
    }

    static KlarRecord fromJson(Map<String, Object> json) {
        var headers = new ArrayList<Header>();
        if (json.get("headers") instanceof Map<?, ?> byName) {
            byName.forEach((name, value) -> headers.add(Header.of((String) name, (String) value)));
        }
        for (var pair : pairs(json.get("headers"))) {
            headers.add(Header.of(pair.get(0), pair.get(1)));
        }
        for (var pair : pairs(json.get("headers_base64"))) {
            headers.add(new Header(text(decode(pair.get(0))), decode(pair.get(1))));
        }
        var timestamp = json.get("timestamp");
        return new KlarRecord(
                ((Long) json.get("partition")).intValue(),
                (Long) json.get("offset"),
                timestamp instanceof Long millis ? Instant.ofEpochMilli(millis) : Instant.parse((String) timestamp),
                bytes(json, "key"),
                bytes(json, "value"),
                List.copyOf(headers));
    }

    /** Writes everything in base64, which needs no escaping. */
    static String toJson(byte[] key, byte[] value, Header... headers) {
        var pairs = new ArrayList<String>();
        for (var header : headers) {
            pairs.add("[" + encode(utf8(header.name)) + "," + encode(header.valueBytes) + "]");
        }
        return "{" + member("key", key) + "," + member("value", value) + ",\"headers_base64\":" + pairs + "}\n";
    }

    static byte[] utf8(String text) {
        return text == null ? null : text.getBytes(UTF_8);
    }

    private static String member(String name, byte[] bytes) {
        return "\"" + name + (bytes == null || bytes.length == 0 ? "" : "_base64") + "\":" + encode(bytes);
    }

    @SuppressWarnings("unchecked")
    private static List<List<String>> pairs(Object json) {
        return json instanceof List ? (List<List<String>>) json : List.of();
    }

    private static byte[] bytes(Map<String, Object> json, String name) {
        return json.get(name + "_base64") instanceof String base64 ? decode(base64) : utf8((String) json.get(name));
    }

    private static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, UTF_8);
    }

    private static String encode(byte[] bytes) {
        return bytes == null ? "null" : '"' + Base64.getEncoder().encodeToString(bytes) + '"';
    }

    private static byte[] decode(String base64) {
        return base64 == null ? null : Base64.getDecoder().decode(base64);
    }
}
