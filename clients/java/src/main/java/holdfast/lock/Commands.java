package holdfast.lock;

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

/** Makes commands of Lettuce for the requests that it does not know. */
final class Commands {
    private Commands() {}

    /** The result has the numbers and strings of the reply, in their order. So it is empty for nil. */
    static AsyncCommand<String, String, List<Object>> of(List<Object> words) {
        CommandArgs<String, String> arguments = new CommandArgs<>(StringCodec.UTF8);
        for (Object word : words.subList(1, words.size())) {
            arguments.add(word.toString().getBytes(StandardCharsets.UTF_8));
        }
        return new AsyncCommand<>(new Command<>(new Name(words.get(0).toString()), new Flattened(), arguments));
    }

    private record Name(String word) implements ProtocolKeyword {
        @Override
        public byte[] getBytes() {
            return word.getBytes(StandardCharsets.US_ASCII);
        }

        @Override
        public String toString() {
            return word;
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
            }
        }
    }
}
