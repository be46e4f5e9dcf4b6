"""Helpers for the generators in families/."""

BAD_WORDS = ["", "x", "-1", "0", "1.5", "nan", " 1", "9223372036854775808", "-9223372036854775808"]


def maybe(random, *words, chance=0.5):
    """Returns the words or none."""
    return list(words) if random.random() < chance else []


def shuffled(random, *options):
    """Returns the words of all options, which are lists, with the options in a random order."""
    return [word for option in random.sample(options, len(options)) for word in option]


def damaged(random, command, chance=0.05):
    """Returns the command, sometimes with one argument removed, repeated or replaced by a bad one."""
    if len(command) < 2 or random.random() >= chance:
        return command
    at = random.randrange(1, len(command))
    replacement = random.choice([[], [command[at]] * 2, [random.choice(BAD_WORDS)]])
    return command[:at] + replacement + command[at + 1 :]
