/** Limits on payload compression. */

/**
 * Largest payload that is compressed, in bytes. Both directions are synchronous: at this size zstd took 2.5 ms to
 * compress and 0.8 ms to decompress. Send larger payloads as streams.
 */
export const MAX_COMPRESSIBLE = 1_048_576

/** Maximum compression ratio, equal to deflate's own limit. Data that would shrink further is sent with gzip. */
export const MAX_RATIO = 1_032
