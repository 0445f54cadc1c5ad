"""Many connections that the native data path returns together do not make one long pass."""

import asyncio
from types import SimpleNamespace
from unittest import mock

from quorate_broker.interfaces.net.lent_sockets import RETURNS_PER_PASS, LentSockets


async def test_links_return_at_once_and_clients_over_several_passes_in_their_order() -> None:
    sockets = LentSockets(mock.Mock(), lambda _: None)
    owner = mock.Mock()
    count = 2 * RETURNS_PER_PASS + 1
    lent = []
    for number in range(count + 1):
        transport = mock.Mock(**{"is_closing.return_value": False})
        transport.get_write_buffer_size.return_value = 0
        lent.append(sockets.lend(owner, transport, b"", lambda _, number=number: number))
        lent[-1].is_client = number < count

    def list_returned() -> list[int]:
        return [call.args[0].socket for call in owner.returned.call_args_list]

    returned = [SimpleNamespace(socket=number) for number in range(count + 1)]
    sockets.deliver(SimpleNamespace(frames=[], returned=returned))
    assert list_returned() == [count, *range(RETURNS_PER_PASS)]
    sockets.close(lent[count - 1])
    await asyncio.sleep(0)
    assert list_returned() == [count, *range(2 * RETURNS_PER_PASS)]
    await asyncio.sleep(0)
    assert len(list_returned()) == count, "the owner of a closed socket is not called"
    lent[count - 1].pin.close.assert_called_once()
