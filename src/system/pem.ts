/** Reads options that hold either a PEM string or the path of a PEM file. */

import { X509Certificate } from 'node:crypto'
import { MeshError } from '../../protocols/errors.ts'
import { readFailure, readTextFile, wordsOf } from './text-file.ts'

const BLOCK = /(-----BEGIN [A-Z\d ]+-----)([\s\w+/=\\]+)(-----END [A-Z\d ]+-----)\n?/g
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g

/** Throws if a certificate is malformed. */
export function certificatesIn(pem: string): X509Certificate[] {
  return (pem.match(CERTIFICATE) ?? []).map((one) => new X509Certificate(one))
}

export function isPem(textOrFile: string): boolean {
  return textOrFile.includes('-----BEGIN ')
}

/** Whether a message may show the value. Anything else could be a private key that has lost its PEM header. */
export function looksLikePath(textOrFile: string): boolean {
  return !isPem(textOrFile) && /^(?:[./].*|.*\.\w+)$/.test(textOrFile)
}

/** In YAML or a variable, a block is often indented or has lost its line breaks. OpenSSL would skip it. */
function tidyPem(text: string): string {
  return text.replace(BLOCK, (_, begin: string, body: string, end: string, at: number) => {
    const lines =
      wordsOf(body)
        .join('')
        .match(/.{1,64}/g) ?? []
    return `${at === 0 || text[at - 1] === '\n' ? '' : '\n'}${[begin, ...lines, end].join('\n')}\n`
  })
}

/** Rejects with `ERR_CONFIG` naming the option `key`. */
export async function readPem(textOrFile: string, key: string): Promise<string> {
  if (isPem(textOrFile)) return tidyPem(textOrFile)
  try {
    return tidyPem(await readTextFile(textOrFile))
  } catch (cause) {
    const message = `${key} is neither a PEM string nor a readable file (${readFailure(cause)})`
    throw new MeshError('ERR_CONFIG', message, { cause, details: { key } })
  }
}
