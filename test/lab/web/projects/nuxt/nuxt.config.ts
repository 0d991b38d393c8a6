export default defineNuxtConfig({
  telemetry: false,
  devtools: { enabled: false },
  compatibilityDate: "2025-07-15",
  routeRules: { "/about": { prerender: true } },
});
