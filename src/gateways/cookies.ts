/** Returns a server's cookies to it, so that its load balancer can keep a session on one replica. */

/** Common proxies refuse a header line of more than 8 KiB. */
const MAX_BYTES = 6_144

export type Fetch = (url: string | URL, init?: RequestInit) => Promise<Response>

/**
 * Returns a `fetch` with a cookie jar of its own. Only the origin of `home` can set or get a cookie, whatever its
 * `Domain`. A cookie that a request already has takes precedence. A full jar drops the cookies that were set longest ago.
 */
export function withCookies(send: Fetch, home: URL): Fetch {
  let jar: { name: string; pair: string; path: string; expires: number; matches(path: string): boolean }[] = []
  return async (url, init) => {
    const target = new URL(url)
    const headers = new Headers(init?.headers)
    const given = headers.get('cookie')?.split(/;\s*/) ?? []
    const pairs = (target.origin === home.origin ? jar : [])
      .filter(({ expires, matches }) => expires > Date.now() && matches(target.pathname))
      .filter(({ name }) => !given.some((pair) => pair.startsWith(`${name}=`)))
      .sort((a, b) => b.path.length - a.path.length)
      .map(({ pair }) => pair)
    if (pairs.length > 0) headers.set('cookie', [...given, ...pairs].join('; '))
    const response = await send(url, { ...init, headers })
    const { origin, pathname } = new URL(response.url || url)
    for (const line of origin === home.origin ? response.headers.getSetCookie() : []) {
      const { Cookie, defaultPath, pathMatch } = await import('tough-cookie')
      const cookie = Cookie.parse(line)
      if (cookie === undefined || line.length > MAX_BYTES) continue
      const [name, path, now] = [cookie.key, cookie.path ?? defaultPath(pathname), Date.now()]
      const matches = (requested: string): boolean => pathMatch(requested, path)
      const others = jar.filter((each) => each.name !== name || each.path !== path)
      let bytes = 0
      jar = [{ name, pair: cookie.cookieString(), path, expires: now + cookie.TTL(now), matches }, ...others].filter(
        (each) => each.expires > now && (bytes += each.pair.length + each.path.length + 1) <= MAX_BYTES
      )
    }
    return response
  }
}
