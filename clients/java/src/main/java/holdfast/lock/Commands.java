package holdfast.lock;

import io.lettuce.core.RedisException;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.CommandOutput;
import io.lettuce.core.protocol.AsyncCommand;
import io.lettuce.core.protocol.Command;
import io.lettuce.core.protocol.CommandArgs;
import io.lettuce.core.protocol.ProtocolKeyword;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Makes commands of Lettuce for the requests that it does not know. */
final class Commands {
    private Commands() {}

    /** The result has the numbers, strings and nils in the reply, in their order. It is empty if the reply is nil. */
    static AsyncCommand<String, String, List<Object>> of(List<Object> words) {
        CommandArgs<String, String> arguments = new CommandArgs<>(StringCodec.UTF8);
        for (Object word : words.subList(1, words.size())) {
            arguments.add(word.toString().getBytes(StandardCharsets.UTF_8));
        }
        return new AsyncCommand<>(new Command<>(new Name(words.getFirst().toString()), new Flattened(), arguments));
    }

    /** Completes when all commands have, with an error if one has failed. */
    static CompletableFuture<Void> dispatch(
            StatefulConnection<String, String> connection, List<AsyncCommand<String, String, List<Object>>> commands) {
        try {
            connection.dispatch(commands);
        } catch (RuntimeException | LinkageError error) {
            Throwable cause = error instanceof RedisException ? error : Errors.internal(error);
            commands.forEach(command -> command.completeExceptionally(cause));
        }
        return CompletableFuture.allOf(commands.toArray(CompletableFuture<?>[]::new));
    }

    /** Null unless the command has failed. */
    static Throwable errorOf(CompletableFuture<?> command) {
        return command.isCompletedExceptionally() ? command.handle((values, error) -> error).join() : null;
    }

    /** Lettuce 6.1 to 6.4 calls {@code name()}. */
    @SuppressWarnings("deprecation")
    private record Name(String name) implements ProtocolKeyword {
        @Override
        public byte[] getBytes() {
            return name.getBytes(StandardCharsets.US_ASCII);
        }

        @Override
        public String toString() {
            return name;
        }
    }

    private static final class Flattened extends CommandOutput<String, String, List<Object>> {
        Flattened() {
            super(StringCodec.UTF8, new ArrayList<>());
        }

        @Override
        public void set(long number) {
            output.add(number);
        }

        @Override
        public void set(ByteBuffer bytes) {
            if (bytes != null) {
                output.add(codec.decodeValue(bytes));
            } else if (!output.isEmpty()) {
                output.add(null);
            }
        }
    }
}
