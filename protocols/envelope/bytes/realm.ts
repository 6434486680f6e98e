/** Each realm, such as a `node:vm` context or a Jest test file, has its own copies of the built-in classes. */

import { isUint8Array } from 'node:util/types'

const BUILT_IN = /^function (Object|Array|Map|Set)\(\) \{ \[native code\] \}$/

type Container = 'Object' | 'Array' | 'Map' | 'Set'

/** The built-in container class, of any realm, that `value` is a direct instance of. Undefined for subclasses. */
export function containerOf(value: object): Container | undefined {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null) return 'Object'
  if (prototype === Array.prototype) return 'Array'
  const type: unknown = prototype.constructor
  if (typeof type !== 'function' || type.prototype !== prototype) return undefined
  return BUILT_IN.exec(Function.prototype.toString.call(type))?.[1] as Container | undefined
}

/** Whether `value` is a `Uint8Array` or `Buffer` of any realm. Other subclasses would lose their type. */
export function isAnyBytes(value: unknown): value is Uint8Array {
  return isUint8Array(value) && ['Uint8Array', 'Buffer'].includes(value.constructor?.name)
}
