/** Makes the timeout of `fetch` follow the progress of an upload. */

const SLICE_BYTES = 2 ** 16

/**
 * `fetch` waits five minutes for a response, from the start of its last write. It writes a string at once, but a Blob
 * part by part. Unlike a stream, a Blob has a length and can follow a redirect.
 */
export function slicedFetch(send: typeof fetch): typeof fetch {
  return (input, init) => {
    if (typeof init?.body !== 'string' || init.body.length <= SLICE_BYTES) return send(input, init)
    const bytes = Buffer.from(init.body)
    const length = Math.ceil(bytes.length / SLICE_BYTES)
    const slices = Array.from({ length }, (_, i) => bytes.subarray(i * SLICE_BYTES, (i + 1) * SLICE_BYTES))
    return send(input, { ...init, body: new Blob(slices) })
  }
}
