import pytest


class Story:
    """Gives a story its servers and records its checks."""

    def __init__(self, client):
        self.client, self.server = client, client.server

    def check(self, what, truth, found):
        """Records whether `what` is true. `found` shows the reader the observed values."""
        print(f"  {'ok' if truth else 'NOT OK'}: {what} ({found})", flush=True)
        self.client.record(what, "passed" if truth else "failed", str(found))


@pytest.fixture
def story(client):
    return Story(client)
