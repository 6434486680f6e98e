/** Recognises a message that a client sends again. */

import { hash } from 'node:crypto'
import { Message, Role, type Task } from '@a2a-js/sdk'
import { sortedCopy } from '../../delivery/sender/ids/canonical-data.ts'

/** Clients that use one message id for everything still get a task for each different message. */
export function digestOf({ messageId, parts, metadata, referenceTaskIds }: Message): string {
  const json = Message.toJSON({ ...Message.fromJSON({}), messageId, parts, metadata, referenceTaskIds })
  return hash('sha256', JSON.stringify(sortedCopy(json)))
}

export function hasMessage({ history }: Task, message: Message): boolean {
  return history.some(
    (each) =>
      each.role === Role.ROLE_USER && each.messageId === message.messageId && digestOf(each) === digestOf(message)
  )
}

/** A UUID of version 8 that depends only on `values`, so that every gateway derives the same one. */
export function derivedId(...values: readonly unknown[]): string {
  const hex = hash('sha256', JSON.stringify(sortedCopy(values)))
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-8${hex.slice(13, 16)}-a${hex.slice(17, 20)}-${hex.slice(20, 32)}`
}

/** Maps a task's id to that of the context which it opens, and back. The version and variant of the UUID are kept. */
export function mirroredId(id: string): string {
  return id.replace(/[\da-f]/g, (digit, at) =>
    at === 14 || at === 19 ? digit : (15 - Number(`0x${digit}`)).toString(16)
  )
}
