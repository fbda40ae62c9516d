"""Feeds the stream of one engine to another."""

from collections.abc import AsyncIterator, Awaitable, Callable

from skep.model.errors import SkepError, StaleTermError


async def pipe(source: AsyncIterator[bytes], sink: Callable[[AsyncIterator[bytes]], Awaitable[None]]) -> None:
    """Feed the source to the sink. An error of the source is raised, even if the sink accepts the shorter stream."""
    source_errors: list[SkepError] = []

    async def chunks() -> AsyncIterator[bytes]:
        try:
            async for chunk in source:
                yield chunk
        except SkepError as error:
            source_errors.append(error)  # the sink would blame its own engine
            raise

    try:
        await sink(chunks())
    except SkepError as error:
        if isinstance(error, StaleTermError) or not source_errors:
            raise
    if source_errors:
        raise source_errors[0]
