import type { Choice } from '../../base/core/choice.ts'
import type { ForeignHost } from '../../routing/foreign-types.ts'

/** Explanations for messages that leave through a gateway, whose protocol fixes ordering, format and compression. */
export const EXTERNAL_CHOICES: Readonly<
  Record<ForeignHost['transport'], Record<'ordering' | 'format' | 'compression', Choice<string>>>
> = {
  http2: {
    ordering: {
      chosen: 'none',
      reason: 'each message is a separate HTTP request and may overtake others: await each send to keep the order'
    },
    format: { chosen: 'json', reason: 'every HTTP client can read it; text and bytes are sent unchanged' },
    compression: { chosen: 'none', reason: 'HTTP/2 request bodies are not compressed' }
  },
  erlang: {
    ordering: {
      chosen: 'none',
      reason: 'causal order does not extend beyond the mesh; the single connection keeps messages in order'
    },
    format: { chosen: 'erlang-term', reason: 'the native format of Erlang nodes' },
    compression: { chosen: 'none', reason: 'Erlang distribution does not compress messages' }
  }
}
