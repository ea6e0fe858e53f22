package klar.junit;

/** klar could not be started, or a command failed. */
public final class KlarException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String name;

    KlarException(String name, String message) {
        super(name + ": " + message);
        this.name = name;
    }

    /** Returns the error's name, such as {@code UNKNOWN_TOPIC_OR_PARTITION} or {@code TIMEOUT}. */
    public String name() {
        return name;
    }
}
