/** Returns a proxy of `target` with one member replaced. */
export function withMember<T extends object, K extends keyof T>(target: T, name: K, member: T[K]): T {
  return new Proxy(target, {
    get(target, key) {
      if (key === name) return member
      const own: unknown = Reflect.get(target, key)
      return typeof own === 'function' ? own.bind(target) : own
    }
  })
}
