package klar.junit;

import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Reads the JSON that klar prints. A jar that is installed by path cannot bring a JSON library with it. */
final class JsonReader {
    private static final int MAX_QUOTED_CHARS = 200;

    private final String text;
    private int position;

    private JsonReader(String text) {
        this.text = text.strip();
    }

    static List<Map<String, Object>> readObjects(String text) {
        var reader = new JsonReader(text);
        var objects = new ArrayList<Map<String, Object>>();
        try {
            while (reader.position < reader.text.length()) {
                reader.expect("{");
                objects.add(reader.readObject());
            }
        } catch (IndexOutOfBoundsException | IllegalArgumentException e) {
            var start = text.substring(0, Math.min(text.length(), MAX_QUOTED_CHARS));
            throw new KlarException("INVALID_OUTPUT", "klar printed something other than JSON objects: " + start);
        }
        return objects;
    }

    private Object readValue() {
        if (accept("{")) return readObject();
        if (accept("[")) return readArray();
        if (accept("\"")) return readString();
        if (accept("true")) return true;
        if (accept("false")) return false;
        if (accept("null")) return null;
        int start = position;
        while ("+-.0123456789eE".indexOf(text.charAt(position)) >= 0) position++;
        var number = new BigDecimal(text.substring(start, position));
        return number.scale() == 0 && number.unscaledValue().bitLength() < Long.SIZE ? number.longValue() : number;
    }

    private Map<String, Object> readObject() {
        var members = new LinkedHashMap<String, Object>();
        while (!accept("}")) {
            if (!members.isEmpty()) expect(",");
            expect("\"");
            var name = readString();
            expect(":");
            members.put(name, readValue());
        }
        return members;
    }

    private List<Object> readArray() {
        var elements = new ArrayList<>();
        while (!accept("]")) {
            if (!elements.isEmpty()) expect(",");
            elements.add(readValue());
        }
        return elements;
    }

    private String readString() {
        var string = new StringBuilder();
        for (char next = text.charAt(position++); next != '"'; next = text.charAt(position++)) {
            if (next != '\\') {
                string.append(next);
            } else if (text.charAt(position) == 'u') {
                string.append((char) Integer.parseInt(text, position + 1, position + 5, 16));
                position += 5;
            } else {
                string.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(position++))));
            }
        }
        return string.toString();
    }

    private boolean accept(String token) {
        while (Character.isWhitespace(text.charAt(position))) position++;
        boolean found = text.startsWith(token, position);
        if (found) position += token.length();
        return found;
    }

    private void expect(String token) {
        if (!accept(token)) throw new IllegalArgumentException("expected " + token);
    }
}
