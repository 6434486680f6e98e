/** URLs with the grammar of `fc.webUrl()`, which builds a table of all code points that stays in the worker's heap. */

import fc from 'fast-check'
import { codePoint } from '../../kit/code-points.ts'

const PATH_CHARACTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~!$&'()*+,;=:@"

const percentEncoded = codePoint.map((character) => {
  const encoded = encodeURIComponent(character)
  return encoded === character ? `%${character.charCodeAt(0).toString(16)}` : encoded
})

function component(characters: string): fc.Arbitrary<string> {
  return fc.string({ unit: fc.oneof({ weight: 10, arbitrary: fc.constantFrom(...characters) }, percentEncoded) })
}

export const webUrl = fc
  .tuple(fc.constantFrom('http', 'https'), fc.webAuthority(), fc.array(component(PATH_CHARACTERS)))
  .map(([scheme, authority, segments]) => [`${scheme}://${authority}`, ...segments].join('/'))

export const webUrlWithQuery = fc
  .tuple(webUrl, fc.option(component(`${PATH_CHARACTERS}/?`)))
  .map(([url, query]) => (query === null ? url : `${url}?${query}`))
