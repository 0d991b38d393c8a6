export default defineEventHandler((e) => api(toWebRequest(e)));
