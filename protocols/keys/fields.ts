/** Field validators for the keys protocol. */

import { Fields } from '../envelope/fields.ts'
import { ID_LENGTH, MAX_AGENT_BYTES, MAX_PEER_BYTES } from './constants.ts'

class KeysFields extends Fields {
  peer(value: unknown): string {
    const peer = this.text(value, MAX_PEER_BYTES, 'a PeerId')
    if (peer === '') throw this.malformed('a PeerId')
    return peer
  }

  agent(value: unknown): string {
    const agent = this.text(value, MAX_AGENT_BYTES, 'the name of an agent')
    if (agent === '') throw this.malformed('the name of an agent')
    return agent
  }

  id(value: unknown): string {
    const id = this.text(value, ID_LENGTH, 'the id of a key')
    if (id.length !== ID_LENGTH) throw this.malformed('the id of a key')
    return id
  }

  /** Checks the exact length and returns a copy. */
  exactly(value: unknown, length: number, what: string): Uint8Array {
    const bytes = this.bytes(value, length, what)
    if (bytes.length !== length) throw this.malformed(what)
    return Uint8Array.from(bytes)
  }
}

export const fields = new KeysFields('keys')
