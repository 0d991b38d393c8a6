import { api } from "../../api.js";
export const ALL = ({ request }) => api(request);
